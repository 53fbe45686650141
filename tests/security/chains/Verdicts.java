// Prints the names of the clients that Java's trust manager accepts, as it does for Kafka.
// Usage: java Verdicts.java NAME..., in a folder with trust.pem and each NAME.pem.

import java.io.FileInputStream;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

public class Verdicts {
    static X509Certificate[] read(String file) throws Exception {
        try (var in = new FileInputStream(file)) {
            return CertificateFactory.getInstance("X.509").generateCertificates(in).toArray(new X509Certificate[0]);
        }
    }

    public static void main(String[] names) throws Exception {
        var store = KeyStore.getInstance("JKS");
        store.load(null, null);
        for (var root : read("trust.pem")) {
            store.setCertificateEntry("root" + store.size(), root);
        }
        var factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(store);
        var manager = (X509TrustManager) factory.getTrustManagers()[0];
        for (var name : names) {
            try {
                manager.checkClientTrusted(read(name + ".pem"), "EC");
                System.out.println(name);
            } catch (CertificateException refusal) {
                System.err.println(name + ": " + refusal.getMessage());
            }
        }
    }
}
