// Writes what Java and Kafka make of odd certificate subjects and mapping rules; ../names.rs holds Lipno against it.
// In this folder, with Java 25: java -cp kafka-clients-4.3.1.jar Names.java

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Random;
import java.util.Set;
import java.util.stream.Collectors;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;
import org.ietf.jgss.GSSException;
import org.ietf.jgss.Oid;

public class Names {
    static final Random RANDOM = new Random(1);
    static final List<String> USUAL = List.of("2.5.4.3", "2.5.4.6", "2.5.4.7", "2.5.4.8", "2.5.4.9", "2.5.4.10",
        "2.5.4.11", "0.9.2342.19200300.100.1.1", "0.9.2342.19200300.100.1.25");
    static final List<String> RARE = List.of("1.2.840.113549.1.9.1", "2.5.4.4", "2.5.4.5", "2.5.4.12", "2.5.4.42",
        "2.5.4.46", "2.999.0", "1.39.128", "2.25.329800735698586629295641978511506172918");
    static final List<Integer> TAGS = List.of(12, 12, 12, 12, 19, 19, 20, 22, 27, 30, 30, 4, 18, 26, 28);
    static final int[] CHARS = "abZ09    ,=+<>#;\"\\/*@.'\0\r\n\t\u007f\u00a0éßž中😀".codePoints().toArray();
    static final List<String> SUBJECTS = List.of("CN=Ann", "CN=Ann,OU=Service,O=Acme,C=CZ", "CN=Žofie Groß,OU=a/b",
        "CN=Doe\\, J.,O=Acme", "CN=web-1.example.com", "CN=Žofie", "UID=7+CN=b,DC=x", "");
    static final String RULES = """
        DEFAULT
        RULE:^CN=(.*?),OU=Service.*$/$1/
        RULE:^CN=(.*?),OU=(.*?),O=(.*?),C=(.*?)$/$1@$2/L, RULE:^CN=([^,]*).*$/$1/U ,DEFAULT
        RULE:^.*[Cc][Nn]=([a-zA-Z0-9._-]*).*$/$1/L,,DEFAULT,
        DEFAULT,RULE:^.*$/x/
        RULE:(.*)/<$1>/
        RULE:.*?/-/
        RULE:CN=(.*?)/$1/
        RULE:CN=A|CN=Ann/x/
        RULE:^CN=(\\w+)$/$1_x/
        RULE:^CN=([\\w-.]+)$/$1/
        RULE:^CN=(\\S+)\\s(\\D+)$/$2$1/
        RULE:^CN=(\\p{Alpha}+)$/$1/,RULE:^CN=(\\p{L}+)$/$1/U
        RULE:^CN=(\\W)\\P{Digit}{1,4}\\Z/$1/L
        RULE:.*OU=a\\/(.)/x\\/$1\\$/
        RULE:^CN=((\\\\,|[^,])+)(,.*|$)/$1/
        RULE:^CN=(?<name>[^,]+)(,OU=.*)?$/${name}$2/
        RULE:^CN=(.*)$/$12$4$0/
        RULE:(?i)^cn\\=(ann)\\b.*/$1/
        RULE:^\\QUID=7+\\E(.*)\\,DC=[*+x]\\>?$/$1/
        RULE:^CN=.*$//
        RULE:^CN=.*$/$1/
        RULE:^CN=(.*)$/$x/
        RULE:^CN=(.*$/$1/
        RULE:^CN=(.*)$/$1
        RULE:^CN=(.*)$/$1/LU
        default
        """;

    static <T> T pick(List<T> from) {
        return from.get(RANDOM.nextInt(from.size()));
    }

    static byte[] der(int tag, byte[]... parts) {
        var content = new ByteArrayOutputStream();
        for (byte[] part : parts) content.writeBytes(part);
        var out = new ByteArrayOutputStream();
        out.write(tag);
        if (content.size() > 255) out.writeBytes(new byte[] {(byte) 0x82, (byte) (content.size() >> 8)});
        else if (content.size() > 127) out.write(0x81);
        out.write(content.size());
        out.writeBytes(content.toByteArray());
        return out.toByteArray();
    }

    static byte[] attribute() throws GSSException {
        var text = new StringBuilder();
        for (int left = RANDOM.nextInt(RANDOM.nextInt(100) == 0 ? 300 : 7); left > 0; left--) {
            text.appendCodePoint(CHARS[RANDOM.nextInt(CHARS.length)]);
        }
        int tag = pick(TAGS);
        var charset = tag == 12 ? StandardCharsets.UTF_8 : tag == 30 ? StandardCharsets.UTF_16BE : StandardCharsets.ISO_8859_1;
        var type = new Oid(pick(RANDOM.nextInt(6) == 0 ? RARE : USUAL));
        return der(0x30, type.getDER(), der(tag, text.toString().getBytes(charset)));
    }

    static String json(String... texts) {
        List<String> all = new ArrayList<>();
        for (String text : texts) {
            all.add(text == null ? "null" : text.chars().mapToObj(Names::escaped).collect(Collectors.joining("", "\"", "\"")));
        }
        return all.toString();
    }

    static String escaped(int c) {
        return c < ' ' || c == 127 ? "\\u%04x".formatted(c) : (c == '"' || c == '\\' ? "\\" : "") + (char) c;
    }

    /** Null if Java refuses the name. */
    static String printed(byte[] name) {
        try {
            return new X500Principal(name).getName();
        } catch (IllegalArgumentException refused) {
            return null;
        }
    }

    /** Null if Kafka refuses the rules or the client. */
    static String mapped(String rules, String subject) {
        try {
            return SslPrincipalMapper.fromRules(rules).getName(subject);
        } catch (IOException | IllegalArgumentException | IndexOutOfBoundsException refused) {
            return null;
        }
    }

    public static void main(String[] args) throws Exception {
        Set<String> subjects = new LinkedHashSet<>();
        while (subjects.size() < 500) {
            byte[][] sets = new byte[RANDOM.nextInt(4)][];
            for (int i = 0; i < sets.length; i++) {
                sets[i] = RANDOM.nextInt(6) == 0 ? der(0x31, attribute(), attribute()) : der(0x31, attribute());
            }
            byte[] name = der(0x30, sets);
            subjects.add(json(HexFormat.of().formatHex(name), printed(name)));
        }
        Files.write(Path.of("subjects.jsonl"), subjects);
        var names = RULES.lines().flatMap(rules -> SUBJECTS.stream().map(s -> json(rules, s, mapped(rules, s))));
        Files.write(Path.of("mapped.jsonl"), names.toList());
    }
}
