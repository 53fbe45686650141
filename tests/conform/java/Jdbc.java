import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Timestamp;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** Asks through pgjdbc what BI tools ask, and prints a line for each answer: cases/sql/test_drivers.py compares them. */
public final class Jdbc {
    private static void show(String what, ResultSet rows, String... columns) throws SQLException {
        List<String> all = new ArrayList<>();
        while (rows.next()) {
            List<String> row = new ArrayList<>();
            for (int n = 0; n < (columns.length > 0 ? columns.length : rows.getMetaData().getColumnCount()); n++) {
                Object value = columns.length > 0 ? rows.getObject(columns[n]) : rows.getObject(n + 1);
                if (value instanceof java.sql.Array array) {
                    value = Arrays.toString((Object[]) array.getArray());
                }
                row.add(value instanceof byte[] bytes ? Arrays.toString(bytes) : String.valueOf(value).replace("\n", "\\n"));
            }
            if (!row.toString().contains("kafka_")) {
                all.add(row.toString());
            }
        }
        System.out.println(what + ": " + all);
    }

    private static void browse(DatabaseMetaData m) throws SQLException {
        show("schemas", m.getSchemas(null, "public"), "TABLE_SCHEM");
        show("tables", m.getTables(null, "public", "%", new String[] {"TABLE", "VIEW"}), "TABLE_NAME", "TABLE_TYPE");
        show("columns", m.getColumns(null, "public", "sales", "%"), "COLUMN_NAME", "DATA_TYPE", "TYPE_NAME", "COLUMN_SIZE", "DECIMAL_DIGITS", "NULLABLE");
        show("keys", m.getPrimaryKeys(null, "public", "sales"), "COLUMN_NAME");
        show("imported keys", m.getImportedKeys(null, "public", "sales"), "FKCOLUMN_NAME");
        show("exported keys", m.getExportedKeys(null, "public", "sales"), "FKCOLUMN_NAME");
        show("indexes", m.getIndexInfo(null, "public", "sales", false, true), "INDEX_NAME");
        show("best row", m.getBestRowIdentifier(null, "public", "sales", 0, true), "COLUMN_NAME");
        show("procedures", m.getProcedures(null, "public", "%"), "PROCEDURE_NAME");
        show("functions", m.getFunctions(null, "public", "%"), "FUNCTION_NAME");
        show("types of users", m.getUDTs(null, "public", "%", new int[] {java.sql.Types.DISTINCT}), "TYPE_NAME");
        for (ResultSet any : List.of(m.getCatalogs(), m.getTypeInfo(), m.getSchemas())) {
            System.out.println("has rows: " + any.next());
        }
        m.getTablePrivileges(null, "public", "sales").close();
        System.out.println("names: " + m.getMaxColumnNameLength() / 63 + m.getSQLKeywords().isEmpty() + m.getDefaultTransactionIsolation());
    }

    private static void read(Connection c) throws SQLException {
        String columns = "id, item, qty, price, weight, share, is_paid, sold, packed, due, tags, address, raw, big";
        try (PreparedStatement s = c.prepareStatement("SELECT " + columns + " FROM sales WHERE id BETWEEN ? AND ? + 5 AND (price > ? OR sold < ? OR item = ?) ORDER BY id")) {
            // From the fifth time on, the driver names the statement and takes binary results.
            for (int n = 0; n < 8; n++) {
                s.setInt(1, 10 * n);
                s.setLong(2, 10 * n);
                s.setBigDecimal(3, new BigDecimal("300.50"));
                s.setTimestamp(4, Timestamp.from(Instant.parse("2026-03-01T00:00:00Z")));
                s.setString(5, "tea");
                show("rows " + n, s.executeQuery());
            }
            for (int n = 1; n <= s.getMetaData().getColumnCount(); n++) {
                System.out.println(s.getMetaData().getColumnTypeName(n) + " " + s.getMetaData().getColumnClassName(n));
            }
        }
        c.setAutoCommit(false);
        c.setReadOnly(true);
        try (Statement s = c.createStatement()) {
            s.setFetchSize(7);
            show("in pieces", s.executeQuery("SELECT id FROM sales ORDER BY id"));
            c.commit();
            s.setQueryTimeout(1);
            s.executeQuery("SELECT count(*) FROM generate_series(1, 100000) a, generate_series(1, 100000) b, sales WHERE a + b + id < 0");
        } catch (SQLException e) {
            System.out.println("cancelled: " + e.getSQLState());
            c.rollback();
        }
        c.setAutoCommit(true);
        System.out.println("valid: " + c.isValid(30) + " " + c.getSchema());
    }

    /** Reads `wide` with one prepared statement, before and after a line of standard input. */
    private static void across(Connection c) throws Exception {
        try (PreparedStatement s = c.prepareStatement("SELECT n FROM wide ORDER BY n")) {
            for (int n = 0; n < 7; n++) {
                s.executeQuery().close();
            }
            show("before", s.executeQuery());
            new BufferedReader(new InputStreamReader(System.in)).readLine();
            show("after", s.executeQuery());
        }
    }

    public static void main(String[] args) throws Exception {
        try (Connection c = DriverManager.getConnection(args[0], "analyst", "")) {
            if (args.length > 1) {
                across(c);
            } else {
                browse(c.getMetaData());
                read(c);
            }
        }
    }
}
