// A group member: a consumer on a thread that commits what it got after each poll and tells what happens.

import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;

final class Member extends Thread implements ConsumerRebalanceListener {
    private final Properties properties;
    private final String topic;
    private final Consumer<Map<String, Object>> told;
    private KafkaConsumer<byte[], byte[]> consumer;
    private boolean hasUncommitted;
    volatile boolean running = true;
    volatile Exception failed;

    Member(Properties properties, String topic, Consumer<Map<String, Object>> told) {
        this.properties = properties;
        this.topic = topic;
        this.told = told;
        setDaemon(true);
    }

    private static Set<Integer> numbers(Collection<TopicPartition> partitions) {
        Set<Integer> out = new TreeSet<>();
        partitions.forEach(p -> out.add(p.partition()));
        return out;
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        told.accept(Map.of("event", "assigned", "partitions", numbers(partitions)));
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        commit();
        told.accept(Map.of("event", "revoked", "partitions", numbers(partitions)));
    }

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        told.accept(Map.of("event", "lost", "partitions", numbers(partitions)));
    }

    /** A cooperative member reads on while it joins, and can commit only after that: after a later poll, or when it is revoked. */
    private void commit() {
        if (!hasUncommitted) return;
        try {
            consumer.commitSync();
            hasUncommitted = false;
        } catch (RebalanceInProgressException e) {
            if (!properties.getProperty("partition.assignment.strategy", "").contains("Cooperative")) throw e;
        }
    }

    @Override
    public void run() {
        try (KafkaConsumer<byte[], byte[]> c = new KafkaConsumer<>(properties)) {
            consumer = c;
            c.subscribe(List.of(topic), this);
            Map<String, Object> last = Map.of();
            while (running) {
                ConsumerRecords<byte[], byte[]> records = c.poll(Duration.ofMillis(100));
                for (TopicPartition p : records.partitions()) {
                    List<ConsumerRecord<byte[], byte[]>> some = records.records(p);
                    told.accept(Map.of("event", "records", "partition", p.partition(), "first", some.get(0).offset(),
                        "count", some.size()));
                }
                hasUncommitted |= !records.isEmpty();
                commit();
                Map<String, Object> has = Map.of("event", "has", "partitions", numbers(c.assignment()),
                    "generation", c.groupMetadata().generationId());
                if (!has.equals(last)) told.accept(has);
                last = has;
            }
        } catch (Exception e) {
            failed = e;
            told.accept(Map.of("event", "failed", "text", e.toString()));
        }
    }
}
