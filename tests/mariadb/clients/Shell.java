// Runs each line of its input with Connector/J, as shell.py does. Every statement is prepared in the server and kept, with a number
// in parentheses as its parameter.

import java.io.*;
import java.sql.*;
import java.util.*;
import java.util.regex.*;

public class Shell {
    static final Pattern NUMBER = Pattern.compile("\\((\\d+)\\)");
    static final Map<String, PreparedStatement> PREPARED = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        String url = "jdbc:mariadb://%s:%s/?useServerPrepStmts=true&useSsl=%s&trustServerCertificate=true".formatted((Object[]) arguments);
        Connection connection = DriverManager.getConnection(url, "admin", System.getenv("MYSQL_PWD"));
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                run(connection, line);
                System.out.println("Query OK");
            } catch (SQLException error) {
                boolean isRetryable = error instanceof SQLTransientException;
                System.out.println("ERROR " + (isRetryable ? 1213 : error.getErrorCode()) + " " + error);
            }
        }
    }

    static void run(Connection connection, String line) throws SQLException {
        if (line.equals("COMMIT;")) {
            // The driver skips a commit if the last answer, such as this ping's, shows no transaction.
            connection.isValid(0);
            connection.commit();
            return;
        }
        Matcher number = NUMBER.matcher(line);
        String text = number.replaceFirst("(?)");
        // The driver closes a statement that has failed with an SQLSTATE of class 08.
        if (!PREPARED.containsKey(text) || PREPARED.get(text).isClosed()) {
            PREPARED.put(text, connection.prepareStatement(text));
        }
        PreparedStatement statement = PREPARED.get(text);
        if (number.find(0)) {
            statement.setLong(1, Long.parseLong(number.group(1)));
        }
        if (statement.execute()) {
            for (ResultSet rows = statement.getResultSet(); rows.next(); ) {
                System.out.println(rows.getString(1));
            }
        }
    }
}
