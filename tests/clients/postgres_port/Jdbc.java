import java.math.BigDecimal;
import java.sql.*;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.*;

/** pgJDBC with its default settings. Arguments: a check, the URL, the database and a token. Run it with -ea. */
public class Jdbc {
    public static void main(String[] args) throws Exception {
        if (args[0].equals("login")) {
            login(args[1], args[3]);
            return;
        }
        try (var connection = DriverManager.getConnection(args[1], "root", "taosdata")) {
            switch (args[0]) {
                case "types" -> types(connection);
                case "prepared" -> prepared(connection);
                case "metadata" -> metadata(connection, args[2]);
                case "streaming" -> streaming(connection);
                default -> throw new IllegalArgumentException(args[0]);
            }
        }
    }

    static void login(String url, String token) throws SQLException {
        for (var password : List.of("taosdata", token)) {
            try (var connection = DriverManager.getConnection(url, "root", password)) {
                assert connection.isValid(60);
            }
        }
        try {
            DriverManager.getConnection(url, "root", "wrong");
            assert false;
        } catch (SQLException error) {
            equal(error.getSQLState(), "28P01");
        }
    }

    /** The driver changes from text to binary after five executions. */
    static void types(Connection connection) throws SQLException {
        connection.createStatement().execute("SET sql_dialect = 'tdengine'");
        connection.createStatement().execute("""
            CREATE TABLE t (ts TIMESTAMP, b BOOL, i1 TINYINT, i2 SMALLINT, i4 INT, i8 BIGINT, u4 INT UNSIGNED,
                            u8 BIGINT UNSIGNED, f FLOAT, d DOUBLE, n DECIMAL(38, 4), v VARCHAR(20), w NCHAR(20),
                            x VARBINARY(8))""");
        connection.createStatement().execute("SET sql_dialect = 'standard'");
        var time = Timestamp.from(Instant.parse("1969-07-20T20:17:40.123456Z"));
        Object[] full = {
            time, true, -128, -32768, Integer.MIN_VALUE, Long.MIN_VALUE, 4294967295L,
            new BigDecimal("18446744073709551615"), 10.3f, Double.NaN,
            new BigDecimal("-1234567890123456789012345678901234.5678"), "it's \\ ; --", "Grüße 世界", new byte[] {0, -1},
        };
        var empty = new Object[full.length];
        empty[0] = Timestamp.from(Instant.parse("2024-01-01T00:00:00Z"));
        var insert = connection.prepareStatement("INSERT INTO t VALUES (?" + ", ?".repeat(full.length - 1) + ")");
        var select = connection.prepareStatement("SELECT * FROM t WHERE ts = ?");
        for (int round = 0; round < 7; round++) {
            for (var row : List.of(full, empty)) {
                for (int i = 0; i < row.length; i++) insert.setObject(i + 1, row[i]);
                equal(insert.executeUpdate(), 1);
                select.setObject(1, row[0]);
                var result = select.executeQuery();
                assert result.next();
                for (int i = 0; i < row.length; i++) equal(result.getObject(i + 1), row[i]);
            }
        }
    }

    static void prepared(Connection connection) throws SQLException {
        var start = OffsetDateTime.parse("2024-02-01T00:00:00Z");
        connection.setAutoCommit(false);
        var insert = connection.prepareStatement("INSERT INTO events (ts, message) VALUES (?, ?)");
        for (int i = 0; i < 300; i++) {
            insert.setObject(1, start.plusSeconds(i));
            insert.setString(2, "m" + i);
            insert.addBatch();
        }
        equal(Arrays.stream(insert.executeBatch()).filter(count -> count == 1).count(), 300L);
        connection.commit();

        var select = connection.prepareStatement("SELECT message FROM events WHERE ts >= ? AND ts < ? ORDER BY ts LIMIT ?");
        for (int i = 0; i < 10; i++) {
            select.setTimestamp(1, Timestamp.from(start.plusSeconds(100).toInstant()));
            select.setObject(2, start.plusSeconds(102));
            select.setInt(3, 5);
            equal(column(select.executeQuery(), "message"), List.of("m100", "m101"));
        }
        connection.commit();

        connection.setReadOnly(true);
        try {
            insert.executeUpdate();
            assert false;
        } catch (SQLException error) {
            equal(error.getSQLState(), "25006");
        }
        connection.rollback();
        connection.setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
        equal(connection.getTransactionIsolation(), Connection.TRANSACTION_SERIALIZABLE);
    }

    static void metadata(Connection connection, String schema) throws SQLException {
        var data = connection.getMetaData();
        equal(connection.getSchema(), schema);
        assert column(data.getCatalogs(), "TABLE_CAT").contains(schema);
        assert column(data.getSchemas(), "TABLE_SCHEM").contains(schema);
        equal(column(data.getTables(null, schema, "%", new String[] {"TABLE"}), "TABLE_NAME"), List.of("events", "meters"));
        equal(column(data.getTables(null, schema, "h%", null), "TABLE_TYPE"), List.of("VIEW"));
        equal(column(data.getColumns(null, schema, "meters", "%"), "TYPE_NAME"),
              List.of("timestamptz", "float4", "int4", "varchar", "varchar"));
        equal(column(data.getColumns(null, schema, "meters", "loc%"), "COLUMN_SIZE"), List.of("24"));
        equal(column(data.getPrimaryKeys(null, schema, "events"), "COLUMN_NAME"), List.of("ts"));
        equal(column(data.getIndexInfo(null, schema, "events", true, true), "COLUMN_NAME"), List.of("ts"));
        equal(column(data.getBestRowIdentifier(null, schema, "events", 0, true), "COLUMN_NAME"), List.of("ts"));
        assert !data.getImportedKeys(null, schema, "events").next();
        assert !data.getFunctions(null, schema, "%").next();
        assert column(data.getTypeInfo(), "TYPE_NAME").contains("numeric");
        assert data.getSQLKeywords().contains("limit");
        equal(data.getMaxColumnNameLength(), 63);
        equal(data.getDefaultTransactionIsolation(), Connection.TRANSACTION_READ_COMMITTED);
        var interval = connection.createStatement().executeQuery("SELECT INTERVAL '1 day'").getMetaData();
        equal(interval.getColumnTypeName(1), "interval");
        equal(interval.getColumnType(1), Types.OTHER);
    }

    /** The heap is far smaller than the result. */
    static void streaming(Connection connection) throws SQLException {
        connection.setAutoCommit(false);
        var statement = connection.createStatement();
        statement.setFetchSize(1000);
        var result = statement.executeQuery("SELECT n FROM generate_series(1, 10000000) AS n");
        long sum = 0;
        while (result.next()) sum += result.getLong(1);
        equal(sum, 50_000_005_000_000L);
        // The connection is closed in the middle of this result.
        assert statement.executeQuery("SELECT n AS abandoned FROM generate_series(1, 10000000) AS n").next();
    }

    static List<String> column(ResultSet result, String name) throws SQLException {
        var values = new ArrayList<String>();
        while (result.next()) values.add(result.getString(name));
        return values;
    }

    static void equal(Object actual, Object expected) {
        assert Objects.deepEquals(actual, expected) : actual + " is not " + expected;
    }
}
