<?php
// The settings of WordPress, which reaches nothing but its database.
define('DB_NAME', 'wordpress');
define('DB_USER', 'app');
define('DB_PASSWORD', getenv('MYSQL_PWD'));
define('DB_HOST', '127.0.0.1:' . getenv('MYSQL_TCP_PORT'));
define('DB_CHARSET', 'utf8mb4');
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
$table_prefix = 'wp_';
// One client writes all comments.
$GLOBALS['wp_filter']['comment_flood_filter'][99][] = ['function' => '__return_false', 'accepted_args' => 0];
require_once ABSPATH . 'wp-settings.php';
