// What two web interfaces for Kafka ask of a cluster, with the client that both are built on: Kafbat UI and AKHQ.
//
// Arguments: `kafbat` or `akhq`, and the cluster's address. There the topic `orders` and the groups `shop`, without members,
// and `till`, with one, are ready (cases/ecosystem/test_uis.py). Makes the calls that the pages make, in their order and with
// their options, and prints what the pages would show as one line of JSON. Where the interface shows an error this ends with an
// exception. Runs from its source, on Kafka 3.9's client: later ones lack calls that both make.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ExecutionException;
import java.util.function.Function;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ConsumerGroupDescription;
import org.apache.kafka.clients.admin.ConsumerGroupListing;
import org.apache.kafka.clients.admin.DescribeClusterOptions;
import org.apache.kafka.clients.admin.DescribeConfigsOptions;
import org.apache.kafka.clients.admin.FinalizedVersionRange;
import org.apache.kafka.clients.admin.ListConsumerGroupOffsetsSpec;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.LogDirDescription;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.OffsetAndTimestamp;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

public final class Uis {
    private final String bootstrap;
    private final Admin admin;
    private final Map<String, Object> shown = new LinkedHashMap<>();

    private Uis(String bootstrap) {
        this.bootstrap = bootstrap;
        this.admin = Admin.create(Map.of("bootstrap.servers", bootstrap, "request.timeout.ms", 30_000));
    }

    public static void main(String[] args) throws Exception {
        Uis ui = new Uis(args[1]);
        try (ui.admin) {
            if (args[0].equals("kafbat")) ui.kafbat();
            else ui.akhq();
        }
        System.out.println(new ObjectMapper().writeValueAsString(ui.shown));
    }

    private static ConfigResource topic(String name) {
        return new ConfigResource(ConfigResource.Type.TOPIC, name);
    }

    private static ConfigResource broker(int id) {
        return new ConfigResource(ConfigResource.Type.BROKER, String.valueOf(id));
    }

    private static List<TopicPartition> partitions(Collection<TopicDescription> topics) {
        return topics.stream()
            .flatMap(t -> t.partitions().stream().map(p -> new TopicPartition(t.name(), p.partition()))).toList();
    }

    private static Map<String, String> values(Config config) {
        // Kafbat copies a topic with a map that refuses null: then its page is an error.
        return config.entries().stream().collect(Collectors.toMap(ConfigEntry::name, ConfigEntry::value));
    }

    /** The sizes of all topics, as the log dirs tell them. */
    private static Map<String, Long> sizes(Map<Integer, Map<String, LogDirDescription>> dirs) {
        Map<String, Long> sizes = new TreeMap<>();
        dirs.values().forEach(node -> node.values().forEach(dir -> dir.replicaInfos()
            .forEach((p, replica) -> sizes.merge(p.topic(), replica.size(), Long::sum))));
        return sizes;
    }

    private Object refusal(Attempt attempt) throws Exception {
        try {
            attempt.run();
            return "none";
        } catch (ExecutionException e) {
            return e.getCause().getClass().getSimpleName();
        }
    }

    private interface Attempt {
        void run() throws Exception;
    }

    // Kafbat UI.

    /** What it finds out when it connects: by the version it decides how to change configs. */
    private String kafbatVersion() throws Exception {
        Node controller = admin.describeCluster(new DescribeClusterOptions()).controller().get();
        Map<String, String> config = new HashMap<>();
        admin.describeConfigs(List.of(broker(controller.id()))).all().get().get(broker(controller.id())).entries()
            .forEach(e -> config.put(e.name(), e.value()));
        FinalizedVersionRange metadata =
            admin.describeFeatures().featureMetadata().get().finalizedFeatures().get("metadata.version");
        shown.put("deletes topics", config.getOrDefault("delete.topic.enable", "true"));
        shown.put("acls", refusal(() -> admin.describeAcls(AclBindingFilter.ANY).values().get()));
        String level = metadata == null ? "unknown" : "level " + metadata.maxVersionLevel();
        return config.getOrDefault("inter.broker.protocol.version", level);
    }

    private Map<TopicPartition, Long> offsets(Collection<TopicPartition> partitions, OffsetSpec spec) throws Exception {
        Map<TopicPartition, Long> found = new HashMap<>();
        admin.listOffsets(partitions.stream().collect(Collectors.toMap(Function.identity(), p -> spec))).all().get()
            .forEach((p, o) -> found.put(p, o.offset()));
        return found;
    }

    private void kafbat() throws Exception {
        String version = kafbatVersion();
        boolean isNew = !version.equals("unknown");
        shown.put("version", version);
        kafbatOverview(isNew);
        kafbatTopics(isNew);
        kafbatGroups();
    }

    /** The round that it makes every half a minute, for all its lists. */
    private void kafbatOverview(boolean isNew) throws Exception {
        var cluster = admin.describeCluster(new DescribeClusterOptions().includeAuthorizedOperations(isNew));
        shown.put("brokers", cluster.nodes().get().size());
        shown.put("operations", Optional.ofNullable(cluster.authorizedOperations().get()).map(Set::size).orElse(0));
        shown.put("quorum leader", admin.describeMetadataQuorum().quorumInfo().get().leaderId());
        List<Integer> nodes = cluster.nodes().get().stream().map(Node::id).toList();
        shown.put("sizes", sizes(admin.describeLogDirs(nodes).allDescriptions().get()));
        List<String> groups = admin.listConsumerGroups().all().get().stream().map(ConsumerGroupListing::groupId).toList();
        Set<String> names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        Map<String, TopicDescription> topics = new TreeMap<>();
        for (var t : admin.describeTopics(names).topicNameValues().entrySet()) topics.put(t.getKey(), t.getValue().get());
        var withSynonyms = new DescribeConfigsOptions().includeSynonyms(true);
        var configs = admin.describeConfigs(names.stream().map(Uis::topic).toList(), withSynonyms);
        for (var c : configs.values().values()) c.get();
        Map<TopicPartition, Long> last = offsets(partitions(topics.values()), OffsetSpec.latest());
        Map<TopicPartition, Long> first = offsets(partitions(topics.values()), OffsetSpec.earliest());
        Map<String, Long> messages = new TreeMap<>();
        last.forEach((p, o) -> messages.merge(p.topic(), o - first.get(p), Long::sum));
        shown.put("messages", messages);
        var described = admin.describeConsumerGroups(groups).all().get();
        var committed = admin.listConsumerGroupOffsets(
            groups.stream().collect(Collectors.toMap(g -> g, g -> new ListConsumerGroupOffsetsSpec()))).all().get();
        shown.put("groups", groups(described, committed, last));
    }

    private static Map<String, Object> groups(Map<String, ConsumerGroupDescription> described,
                                              Map<String, Map<TopicPartition, OffsetAndMetadata>> committed,
                                              Map<TopicPartition, Long> last) {
        Map<String, Object> groups = new TreeMap<>();
        described.forEach((name, group) -> {
            long lag = committed.get(name).entrySet().stream().filter(e -> e.getValue() != null)
                .mapToLong(e -> last.get(e.getKey()) - e.getValue().offset()).sum();
            long assigned = group.members().stream().mapToLong(m -> m.assignment().topicPartitions().size()).sum();
            groups.put(name, List.of(group.state().toString(), group.members().size(), assigned, lag));
        });
        return groups;
    }

    private Map<String, String> topicConfig(String name) throws Exception {
        var options = new DescribeConfigsOptions().includeSynonyms(true).includeDocumentation(true);
        return values(admin.describeConfigs(List.of(topic(name)), options).values().get(topic(name)).get());
    }

    /** Edits a topic as its form does: what was set by hand and is not in the form goes back to its default. */
    private void kafbatEdit(String name, Map<String, String> form, boolean isNew) throws Exception {
        if (!isNew) {
            alterAll(topic(name), form);
            return;
        }
        Config now = admin.describeConfigs(List.of(topic(name)), new DescribeConfigsOptions().includeSynonyms(true)).all().get()
            .get(topic(name));
        List<AlterConfigOp> changes = Stream.concat(
            now.entries().stream()
                .filter(e -> e.source() == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG && !form.containsKey(e.name()))
                .map(e -> new AlterConfigOp(e, AlterConfigOp.OpType.DELETE)),
            form.entrySet().stream()
                .map(e -> new AlterConfigOp(new ConfigEntry(e.getKey(), e.getValue()), AlterConfigOp.OpType.SET))).toList();
        admin.incrementalAlterConfigs(Map.of(topic(name), changes)).all().get();
    }

    @SuppressWarnings("deprecation")
    private void alterAll(ConfigResource resource, Map<String, String> all) throws Exception {
        List<ConfigEntry> entries = all.entrySet().stream().map(e -> new ConfigEntry(e.getKey(), e.getValue())).toList();
        admin.alterConfigs(Map.of(resource, new Config(entries))).all().get();
    }

    private void kafbatTopics(boolean isNew) throws Exception {
        // A new topic has no replication factor unless the form has one.
        var made = new NewTopic("made", Optional.of(2), Optional.empty())
            .configs(Map.of("cleanup.policy", "compact", "retention.ms", "5000000"));
        admin.createTopics(List.of(made)).all().get();
        kafbatEdit("made", Map.of("retention.ms", "6000000"), isNew);
        admin.createPartitions(Map.of("made", NewPartitions.increaseTo(3))).all().get();
        Map<String, String> config = topicConfig("made");
        int partitions = admin.describeTopics(List.of("made")).topicNameValues().get("made").get().partitions().size();
        shown.put("made", List.of(partitions, config.get("cleanup.policy"), config.get("retention.ms")));
        // A copy of a topic is made with all of its configs, defaults, too.
        Map<String, String> orders = topicConfig("orders");
        admin.createTopics(List.of(new NewTopic("copy", Optional.of(2), Optional.of((short) 1)).configs(orders))).all().get();
        shown.put("copy is equal", topicConfig("copy").equals(orders));
        TopicDescription copied = admin.describeTopics(List.of("orders")).topicNameValues().get("orders").get();
        var producers = admin.describeProducers(partitions(List.of(copied))).all().get();
        shown.put("producers", producers.values().stream().mapToInt(p -> p.activeProducers().size()).sum());
        shown.put("quotas", admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get().size());
        Map<TopicPartition, RecordsToDelete> all = new HashMap<>();
        offsets(partitions(List.of(copied)), OffsetSpec.latest()).forEach((p, o) -> all.put(p, RecordsToDelete.beforeOffset(o)));
        admin.deleteRecords(all).all().get();
        shown.put("first after all were deleted", new TreeMap<>(offsets(all.keySet(), OffsetSpec.earliest()).entrySet().stream()
            .collect(Collectors.toMap(e -> e.getKey().partition(), Map.Entry::getValue))));
        admin.deleteTopics(List.of("made")).all().get();
        shown.put("a deleted topic", refusal(() -> admin.describeTopics(List.of("made")).topicNameValues().get("made").get()));
    }

    private void kafbatGroups() throws Exception {
        var spec = Map.of("shop", new ListConsumerGroupOffsetsSpec());
        Set<TopicPartition> read = admin.listConsumerGroupOffsets(spec).all().get().get("shop").keySet();
        Map<TopicPartition, OffsetAndMetadata> early = new HashMap<>();
        read.forEach(p -> early.put(p, new OffsetAndMetadata(1)));
        admin.alterConsumerGroupOffsets("shop", early).all().get();
        shown.put("reset", admin.listConsumerGroupOffsets(spec).all().get().get("shop").equals(early));
        shown.put("deletes a live group", refusal(() -> admin.deleteConsumerGroups(List.of("till")).all().get()));
        shown.put("deletes a live group's offsets",
            refusal(() -> admin.deleteConsumerGroupOffsets("till", read).all().get()));
        admin.deleteConsumerGroups(List.of("shop")).all().get();
        shown.put("groups left", admin.listConsumerGroups().all().get().stream().map(ConsumerGroupListing::groupId).toList());
    }

    // AKHQ.

    private KafkaConsumer<byte[], byte[]> consumer(Map<String, Object> more) {
        Properties p = new Properties();
        p.put("bootstrap.servers", bootstrap);
        // Its defaults.
        p.put("enable.auto.commit", false);
        p.put("isolation.level", "read_committed");
        p.putAll(more);
        return new KafkaConsumer<>(p, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    @SuppressWarnings("deprecation")
    private void akhq() throws Exception {
        var cluster = admin.describeCluster();
        shown.put("brokers", cluster.nodes().get().size());
        int id = cluster.controller().get().id();
        shown.put("broker configs", admin.describeConfigs(List.of(broker(id))).all().get().get(broker(id)).entries().size() > 20);
        shown.put("sizes", sizes(admin.describeLogDirs(List.of(id)).allDescriptions().get()));
        List<String> names = admin.listTopics(new ListTopicsOptions().listInternal(true)).listings().get()
            .stream().map(t -> t.name()).toList();
        List<TopicPartition> all = partitions(admin.describeTopics(names).all().get().values());
        Map<TopicPartition, Long> last;
        Map<String, Long> messages = new TreeMap<>();
        try (var c = consumer(Map.of())) {
            // The first offset is asked for as that of the first record, since time zero.
            Map<TopicPartition, OffsetAndTimestamp> first =
                c.offsetsForTimes(all.stream().collect(Collectors.toMap(Function.identity(), p -> 0L)));
            last = c.endOffsets(all);
            last.forEach((p, o) -> messages.merge(p.topic(), first.get(p) == null ? 0 : o - first.get(p).offset(), Long::sum));
        }
        shown.put("messages", messages);
        List<String> groups = admin.listConsumerGroups().all().get().stream().map(ConsumerGroupListing::groupId).toList();
        Map<String, Map<TopicPartition, OffsetAndMetadata>> committed = new HashMap<>();
        for (String g : groups) committed.put(g, admin.listConsumerGroupOffsets(g).partitionsToOffsetAndMetadata().get());
        shown.put("groups", groups(admin.describeConsumerGroups(groups).all().get(), committed, last));
        shown.put("acls", refusal(() -> admin.describeAcls(AclBindingFilter.ANY).values().get()));
        akhqTopic(last);
        akhqChanges();
    }

    /** The newest records of a topic, from each partition's end backwards. */
    private void akhqTopic(Map<TopicPartition, Long> last) {
        try (var c = consumer(Map.of("max.poll.records", 50))) {
            TopicPartition p = new TopicPartition("orders", 0);
            c.assign(List.of(p));
            c.seek(p, last.get(p) - 5);
            int count = 0;
            for (long at = c.position(p); at < last.get(p); at = c.position(p)) {
                for (ConsumerRecord<byte[], byte[]> r : c.poll(Duration.ofSeconds(1))) count += r.value().length > 0 ? 1 : 0;
            }
            shown.put("newest", count);
        }
    }

    private void akhqChanges() throws Exception {
        var made = new NewTopic("made", 1, (short) 1).configs(Map.of("retention.ms", "5000000", "cleanup.policy", "delete"));
        admin.createTopics(Set.of(made)).all().get();
        // One changed config is sent along with all that were set before; what is left out goes back to its default.
        Map<String, String> set = new HashMap<>();
        admin.describeConfigs(List.of(topic("made"))).all().get().get(topic("made")).entries().stream()
            .filter(e -> e.source().name().startsWith("DYNAMIC_")).forEach(e -> set.put(e.name(), e.value()));
        shown.put("set", new TreeMap<>(set));
        set.put("max.message.bytes", "2000000");
        set.remove("retention.ms");
        alterAll(topic("made"), set);
        Map<String, String> now = values(admin.describeConfigs(List.of(topic("made"))).all().get().get(topic("made")));
        shown.put("altered", List.of(now.get("max.message.bytes"), now.get("retention.ms")));
        admin.createPartitions(Map.of("made", NewPartitions.increaseTo(2))).all().get();
        TopicPartition p = new TopicPartition("orders", 0);
        try (var c = consumer(Map.of("group.id", "shop"))) {
            c.commitSync(Map.of(p, new OffsetAndMetadata(3)));
        }
        shown.put("reset", admin.listConsumerGroupOffsets("shop").partitionsToOffsetAndMetadata().get().get(p).offset());
        // All partitions of the topic, whether the group has read them or not.
        admin.deleteConsumerGroupOffsets("shop", Set.of(p, new TopicPartition("orders", 1))).all().get();
        shown.put("offsets left", admin.listConsumerGroupOffsets("shop").partitionsToOffsetAndMetadata().get().size());
        admin.deleteTopics(Set.of("made")).all().get();
    }
}
