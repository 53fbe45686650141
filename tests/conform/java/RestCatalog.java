// Iceberg's own REST servlet over its JDBC catalog, on loopback. Prints its port, and ends with its standard input.
//
// Arguments: `overwrites` or `commits`, then the catalog's properties as name=value. The JDBC catalog refuses to register with
// `overwrite`; with `overwrites` it does that as Polaris and Lakekeeper do.

import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.Map;
import org.apache.iceberg.Table;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.jdbc.JdbcCatalog;
import org.apache.iceberg.rest.RESTCatalogAdapter;
import org.apache.iceberg.rest.RESTCatalogServlet;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.ee10.servlet.ServletHolder;
import org.eclipse.jetty.server.Server;

public final class RestCatalog {
    public static void main(String[] args) throws Exception {
        Map<String, String> properties = new HashMap<>();
        for (int i = 1; i < args.length; i++) {
            String[] pair = args[i].split("=", 2);
            properties.put(pair[0], pair[1]);
        }
        JdbcCatalog catalog = args[0].equals("overwrites") ? new Overwriting() : new JdbcCatalog();
        catalog.initialize("outer", properties);
        ServletContextHandler handler = new ServletContextHandler();
        handler.addServlet(new ServletHolder(new RESTCatalogServlet(new RESTCatalogAdapter(catalog))), "/*");
        Server server = new Server(new InetSocketAddress("127.0.0.1", 0));
        server.setHandler(handler);
        server.start();
        System.out.println(server.getURI().getPort());
        System.in.readAllBytes();
        System.exit(0);
    }

    /** Readers cannot come between its two steps, because the tests' proxy passes on one request at a time. */
    private static final class Overwriting extends JdbcCatalog {
        @Override
        public Table registerTable(TableIdentifier name, String location, boolean overwrite) {
            if (overwrite) dropTable(name, false);
            return registerTable(name, location);
        }
    }
}
