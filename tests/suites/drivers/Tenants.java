// Clients of JDBC, with its defaults: `Tenants.java URL FIRST COUNT TENANTS`. See `src/bin/drivers.rs`.

import java.net.URI;
import java.sql.DriverManager;
import java.sql.SQLException;

public class Tenants {
    static final String[] ZONES = {"UTC", "Asia/Tokyo", "America/Lima"};
    static final String ASK =
        "INSERT INTO said SELECT ?, n FROM own RETURNING concat_ws(' ', tenant, user, current_setting('TimeZone'))";
    static volatile boolean isOver;

    public static void main(String[] arguments) throws Exception {
        int first = Integer.parseInt(arguments[1]);
        for (int number = first; number < first + Integer.parseInt(arguments[2]); number++) {
            int client = number;
            new Thread(() -> {
                try {
                    serve(URI.create(arguments[0]), client, client % Integer.parseInt(arguments[3]));
                } catch (SQLException | InterruptedException error) {
                    throw new IllegalStateException(error);
                }
            }).start();
        }
        System.in.readAllBytes();
        isOver = true;
    }

    static void serve(URI url, int client, int tenant) throws SQLException, InterruptedException {
        String[] login = url.getUserInfo().split(":");
        String address = "jdbc:postgresql://" + url.getHost() + ":" + url.getPort() + url.getPath();
        String zone = ZONES[tenant % 3], own = tenant + " t" + tenant + " " + zone;
        try (var connection = DriverManager.getConnection(address, login[0], login[1]); var ask = connection.prepareStatement(ASK)) {
            String settings = "SET search_path = t%d; SET ROLE t%d; SET TIME ZONE '%s'".formatted(tenant, tenant, zone);
            connection.createStatement().execute(settings);
            ask.setInt(1, client);
            System.out.println("ready");
            int done = 0, lost = 0;
            for (; !isOver; Thread.sleep(1000)) {
                try (var rows = ask.executeQuery()) {
                    rows.next();
                    if (!rows.getString(1).equals(own)) throw new AssertionError(rows.getString(1) + ", not " + own);
                    done++;
                } catch (SQLException error) {
                    if (!"40001".equals(error.getSQLState())) throw error;
                    lost++;
                }
            }
            System.out.println(client + " " + done + " " + lost);
        }
    }
}
