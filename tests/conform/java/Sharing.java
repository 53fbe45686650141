// A member of a share group that does what its standard input says: see cases/share_groups/members.py.
// Driver starts it. It is a class of its own because the clients of Kafka 3.9 lack what it needs.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;

final class Sharing {
    private final KafkaShareConsumer<byte[], byte[]> consumer;
    private final List<ConsumerRecord<byte[], byte[]>> held = new ArrayList<>();

    private Sharing(KafkaShareConsumer<byte[], byte[]> consumer) {
        this.consumer = consumer;
    }

    static void run(Properties p, Map<String, Object> a, BufferedReader in, Consumer<Map<String, Object>> event)
        throws IOException {
        p.put("group.id", a.get("group"));
        p.put("share.acknowledgement.mode", "explicit");
        if (a.get("count") instanceof Integer count) {
            p.put("share.acquire.mode", "record_limit");
            p.put("max.poll.records", count);
        }

        ObjectMapper json = new ObjectMapper();
        try (KafkaShareConsumer<byte[], byte[]> consumer = new KafkaShareConsumer<>(p)) {
            consumer.subscribe(List.of((String) a.get("topic")));
            Sharing member = new Sharing(consumer);
            for (String line = in.readLine(); line != null; line = in.readLine()) {
                JsonNode verdicts = json.readTree(line).get("verdicts");
                event.accept(verdicts == null ? member.poll() : member.acknowledge(verdicts));
            }
        }
    }

    private Map<String, Object> poll() {
        held.clear();
        consumer.poll(Duration.ofMillis(200)).forEach(held::add);

        List<List<Object>> records = new ArrayList<>();
        for (ConsumerRecord<byte[], byte[]> r : held) {
            String value = new String(r.value(), StandardCharsets.UTF_8);
            records.add(List.of(r.partition(), r.offset(), r.deliveryCount().orElseThrow(), value));
        }
        return Map.of("event", "polled", "records", records);
    }

    private Map<String, Object> acknowledge(JsonNode verdicts) {
        boolean renews = false;
        for (int i = 0; i < held.size(); i++) {
            AcknowledgeType type = AcknowledgeType.valueOf(verdicts.get(i).asText().toUpperCase(Locale.ROOT));
            renews |= type == AcknowledgeType.RENEW;
            consumer.acknowledge(held.get(i), type);
        }

        Map<Integer, String> outcomes = new HashMap<>();
        consumer.commitSync().forEach((at, error) -> outcomes.put(at.partition(), error.map(String::valueOf).orElse("")));
        // Renewed records must be polled again before their next acknowledgement.
        if (renews && outcomes.containsValue("")) {
            do {
                poll();
            } while (held.isEmpty());
        }
        return Map.of("event", "acknowledged", "outcomes", outcomes);
    }
}
