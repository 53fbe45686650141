// A Kafka Streams application in a streams group: joins words with a table of their kinds, and counts the kinds exactly once.
// It says which hosts it would query whenever they change, and ends when its standard input closes.

import java.util.Arrays;
import java.util.Properties;
import java.util.TreeSet;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.StreamsMetadata;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;

public final class JoinCount {
    private JoinCount() { }

    /** Arguments: bootstrap, application id, this instance's host name, folder for the state. */
    public static void main(String[] args) throws Exception {
        Properties p = new Properties();
        p.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, args[0]);
        p.put(StreamsConfig.APPLICATION_ID_CONFIG, args[1]);
        p.put(StreamsConfig.APPLICATION_SERVER_CONFIG, args[2] + ":1");
        p.put(StreamsConfig.STATE_DIR_CONFIG, args[3]);
        p.put(StreamsConfig.GROUP_PROTOCOL_CONFIG, "streams");
        p.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        p.put(StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 100);
        // Without a cache every count is said, not only the last before a commit.
        p.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        p.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.String().getClass());
        p.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.String().getClass());
        p.put(StreamsConfig.producerPrefix("transaction.timeout.ms"), 10000);

        StreamsBuilder b = new StreamsBuilder();
        b.<String, String>stream("lines")
            .flatMapValues(line -> Arrays.asList(line.split(" ")))
            .selectKey((key, word) -> word)
            .join(b.<String, String>table("kinds"), (word, kind) -> kind)
            .groupBy((word, kind) -> kind)
            .count(Materialized.as("counts"))
            .toStream()
            .mapValues(String::valueOf)
            .to("counts");
        KafkaStreams streams = new KafkaStreams(b.build(), p);
        streams.setUncaughtExceptionHandler(e -> StreamThreadExceptionResponse.REPLACE_THREAD);
        streams.start();

        Thread watcher = new Thread(() -> sayHosts(streams, args[2]));
        watcher.setDaemon(true);
        watcher.start();
        while (System.in.read() >= 0) { }
        streams.close();
    }

    private static void sayHosts(KafkaStreams streams, String me) {
        String said = "";
        while (true) {
            TreeSet<String> hosts = new TreeSet<>();
            try {
                Thread.sleep(200);
                for (StreamsMetadata host : streams.metadataForAllStreamsClients()) {
                    if (!host.topicPartitions().isEmpty()) {
                        hosts.add(host.host() + (host.standbyTopicPartitions().isEmpty() ? "" : " with standbys"));
                    }
                }
            } catch (InterruptedException | IllegalStateException e) {
                return;
            }
            if (!said.equals(hosts.toString())) {
                said = hosts.toString();
                System.out.println(me + " queries " + said);
            }
        }
    }
}
