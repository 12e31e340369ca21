-- Page views with the cardinalities and row width of ClickBench's data, for the columns that its queries read.
-- `share` is uniform between 0 and 1, and `skewed` prefers small numbers. A visit has four views on average.
CREATE MACRO share(n, salt) AS (hash(n * 64 + salt) >> 11) / 2 ** 53;
CREATE MACRO skewed(n, salt, count, skew) AS floor(count * share(n, salt) ** skew)::BIGINT;
CREATE MACRO identifier(n, salt) AS (hash(n * 64 + salt) >> 1)::BIGINT;
CREATE MACRO words(n, salt, count) AS array_to_string(list_transform(range(count), lambda i: list_value(
    'погода', 'новости', 'купить', 'фильм', 'смотреть', 'онлайн', 'рецепт', 'квартира', 'авто', 'работа', 'hotel', 'music', 'игры',
    'цена', 'отзывы', 'москва')[1 + skewed(n * 16 + i, salt, 16, 1)]), ' ') || ' ' || hex(n);
CREATE MACRO address(n, salt) AS 'http://' || CASE WHEN share(n, salt) < 0.0003 THEN 'google' ELSE 'site' END
    || skewed(n, salt + 1, 3000, 4) || '.example/catalog/' || md5(n::TEXT) || '?page=' || repeat('a1', skewed(n, salt + 2, 40, 2));

CREATE VIEW generated AS
SELECT identifier(n, 1) AS WatchID, identifier(visitor, 2) AS UserID, identifier(visitor // 2, 3) % 2000000000 AS ClientIP,
    skewed(visitor, 4, 9000, 9) AS RegionID, CASE WHEN share(visit, 5) < 0.0074 THEN 62 ELSE 100 + skewed(visit, 6, 6500, 12) END AS CounterID,
    happened AS EventTime, happened::DATE AS EventDate,
    address(page, 7) AS URL, identifier(page, 10) AS URLHash,
    CASE WHEN share(page // 2, 11) < 0.85 THEN words(page // 2, 12, 5 + page // 2 % 8) ELSE '' END
        || CASE WHEN share(page // 2, 13) < 0.001 THEN ' Google' ELSE '' END AS Title,
    CASE WHEN share(n, 14) < 0.81 THEN address(source, 15) ELSE '' END AS Referer, identifier(source, 18) AS RefererHash,
    CASE WHEN is_search THEN words(phrase, 19, 2 + phrase % 4) ELSE '' END AS SearchPhrase,
    CASE WHEN is_search THEN 2 + skewed(n, 20, 90, 9) ELSE 0 END AS SearchEngineID,
    CASE WHEN share(n, 21) < 0.0063 THEN 1 + skewed(n, 22, 18, 3) ELSE 0 END AS AdvEngineID,
    CASE WHEN share(visitor, 23) < 0.056 THEN 'Model ' || skewed(visitor, 24, 165, 12) ELSE '' END AS MobilePhoneModel,
    CASE WHEN share(visitor, 23) < 0.07 THEN 1 + skewed(visitor, 25, 43, 6) ELSE 0 END AS MobilePhone,
    1024 + 16 * skewed(visitor, 26, 70, 2) AS ResolutionWidth, 600 + skewed(visitor, 27, 1300, 1) AS WindowClientWidth,
    400 + skewed(visitor, 28, 600, 1) AS WindowClientHeight, skewed(n, 29, 10, 3) - 1 AS TraficSourceID,
    share(n, 30) < 0.065 AS IsRefresh, share(n, 31) < 0.1 AS DontCountHits, share(n, 32) < 0.07 AS IsLink, share(n, 33) < 0.007 AS IsDownload,
    CASE WHEN share(n, 34) < 0.15 THEN address(page, 7) ELSE '' END AS OriginalURL
FROM (
    SELECT n, visit, skewed(visit, 35, :rows * 0.6, 2) AS visitor, skewed(n, 36, :rows * 0.25, 4) AS page, skewed(n, 37, :rows * 0.3, 4) AS source,
        skewed(n, 38, :rows * 0.15, 4) AS phrase, share(n, 39) < 0.132 AS is_search,
        TIMESTAMP '2013-07-01' + to_seconds(n * 31 * 86400 // :rows) AS happened
    FROM (SELECT n, (n + (hash(n) % 4000)::BIGINT) // 4 AS visit FROM range(:rows) AS numbers (n))
);
