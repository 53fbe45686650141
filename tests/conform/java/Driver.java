// The driver of Kafka's Java client, in whatever version the class path has: see cases/support/drivers.py.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.Future;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AccessControlEntryFilter;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.AuthorizationException;
import org.apache.kafka.common.errors.FencedInstanceIdException;
import org.apache.kafka.common.errors.OutOfOrderSequenceException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourcePatternFilter;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.utils.AppInfoParser;

public final class Driver {
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final PrintStream OUT = new PrintStream(System.out, true, StandardCharsets.UTF_8);
    private static final BufferedReader IN =
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));

    private Driver() { }

    // The form of cases/support/records.py: the JSON library writes bytes in base64.

    private record Pair(String name, byte[] value) { }

    private record Row(int partition, long timestamp, byte[] key, byte[] value, List<Pair> headers) { }

    private record Batch(String codec, List<Row> records) { }

    private static void event(Map<String, Object> e) {
        try {
            OUT.println(JSON.writeValueAsString(e));
        } catch (IOException impossible) {
            throw new IllegalStateException(impossible);
        }
    }

    @SuppressWarnings("unchecked")
    public static void main(String[] args) throws Exception {
        event(Map.of("event", "client", "version", "kafka-clients " + AppInfoParser.getVersion()));
        Map<String, Object> a = JSON.readValue(args[1], Map.class);
        switch (args[0]) {
            case "produce" -> produce(a);
            case "consume" -> consume(a);
            case "member" -> member(a);
            case "copy" -> copy(a);
            case "admin" -> admin(a);
            case "acls" -> acls(a);
            case "share" -> Sharing.run(properties(a), a, IN, Driver::event);
            default -> throw new IllegalArgumentException("no such operation: " + args[0]);
        }
        event(Map.of("event", "left"));
    }

    /** Clients' properties: those of all operations and these pairs. */
    private static Properties properties(Map<String, Object> a, Object... pairs) {
        Map<String, Object> more = new HashMap<>();
        if (a.get("security") instanceof Map<?, ?> security) secure(more, security);
        for (int i = 0; i < pairs.length; i += 2) more.put((String) pairs[i], pairs[i + 1]);
        return Clients.properties(Map.of("bootstrap", a.get("bootstrap"), "properties", more));
    }

    private static void secure(Map<String, Object> p, Map<?, ?> s) {
        p.put("ssl.truststore.type", "PEM");
        p.put("ssl.truststore.location", s.get("ca"));
        if (s.get("token_url") instanceof String url) {
            String prefix = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLogin";
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url);
            p.put("security.protocol", "SASL_SSL");
            p.put("sasl.mechanism", "OAUTHBEARER");
            p.put("sasl.oauthbearer.token.endpoint.url", url);
            p.put("sasl.login.callback.handler.class", prefix + "CallbackHandler");
            p.put("sasl.jaas.config", "%sModule required clientId='%s' clientSecret='%s';"
                .formatted(prefix, s.get("user"), s.get("password")));
        } else if (s.get("mechanism") instanceof String mechanism) {
            String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
            p.put("security.protocol", "SASL_SSL");
            p.put("sasl.mechanism", mechanism);
            p.put("sasl.jaas.config", "org.apache.kafka.common.security.%s required username='%s' password='%s';"
                .formatted(module, s.get("user"), s.get("password")));
        } else {
            p.put("security.protocol", "SSL");
            p.put("ssl.keystore.type", "PEM");
            p.put("ssl.keystore.location", s.get("certificate"));
        }
    }

    private static int number(Map<String, Object> a, String name) {
        return ((Number) a.get(name)).intValue();
    }

    private static void produce(Map<String, Object> a) throws Exception {
        KafkaProducer<byte[], byte[]> p = null;
        String codec = "";
        for (String line = IN.readLine(); line != null; line = IN.readLine()) {
            Batch batch = JSON.readValue(line, Batch.class);
            if (!batch.codec.equals(codec)) {
                if (p != null) p.close();
                codec = batch.codec;
                p = new KafkaProducer<>(properties(a, "compression.type", codec));
            }
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            for (Row r : batch.records) {
                List<Header> headers = new ArrayList<>();
                for (Pair h : r.headers) headers.add(new RecordHeader(h.name, h.value));
                sent.add(p.send(new ProducerRecord<>(
                    (String) a.get("topic"), r.partition, r.timestamp, r.key, r.value, headers)));
            }
            List<Long> offsets = new ArrayList<>();
            for (Future<RecordMetadata> f : sent) offsets.add(f.get().offset());
            event(Map.of("event", "sent", "count", sent.size(), "offsets", offsets));
        }
        if (p != null) p.close();
    }

    private static void consume(Map<String, Object> a) {
        try (KafkaConsumer<byte[], byte[]> c = new KafkaConsumer<>(properties(a, "isolation.level", "read_committed"))) {
            List<TopicPartition> all = Clients.partitions(c, (String) a.get("topic"));
            c.assign(all);
            c.seekToBeginning(all);
            if (a.get("time") != null) {
                Map<TopicPartition, Long> wanted = new HashMap<>();
                all.forEach(p -> wanted.put(p, ((Number) a.get("time")).longValue()));
                Map<Integer, Long> start = new TreeMap<>();
                c.offsetsForTimes(wanted).forEach((p, o) -> {
                    start.put(p.partition(), o.offset());
                    c.seek(p, o.offset());
                });
                event(Map.of("event", "start", "offsets", start));
            }
            for (int left = number(a, "count"); left > 0;) {
                for (ConsumerRecord<byte[], byte[]> r : c.poll(Duration.ofSeconds(1))) {
                    // A poll hands out what has come: it may be more than was asked for.
                    if (left-- <= 0) break;
                    List<Pair> headers = new ArrayList<>();
                    for (Header h : r.headers()) headers.add(new Pair(h.key(), h.value()));
                    Map<String, Object> e = new HashMap<>();
                    e.put("event", "record");
                    e.put("partition", r.partition());
                    e.put("offset", r.offset());
                    e.put("timestamp", r.timestamp());
                    e.put("key", r.key());
                    e.put("value", r.value());
                    e.put("headers", headers);
                    event(e);
                }
            }
        }
    }

    private static Properties inGroup(Map<String, Object> a, Object... pairs) {
        Properties p = properties(a, pairs);
        p.put("group.id", a.get("group"));
        p.put("auto.offset.reset", "earliest");
        p.put("enable.auto.commit", "false");
        p.put("session.timeout.ms", "6000");
        p.put("heartbeat.interval.ms", "1000");
        if (a.get("rack") instanceof String rack) p.put("client.rack", rack);
        return p;
    }

    private static void member(Map<String, Object> a) throws Exception {
        Member m = new Member(inGroup(a), (String) a.get("topic"), Driver::event);
        m.start();
        while (IN.readLine() != null) { }
        m.running = false;
        m.join();
        if (m.failed != null) throw m.failed;
    }

    /** Copies as Kafka's own example does: what is not fatal aborts the transaction, and reading goes back. */
    private static void copy(Map<String, Object> a) throws Exception {
        Thread end = new Thread(() -> {
            try {
                while (IN.readLine() != null) { }
            } catch (IOException e) {
                // A broken pipe is an end, too.
            }
        });
        end.setDaemon(true);
        end.start();
        try (KafkaProducer<byte[], byte[]> p = new KafkaProducer<>(properties(a, "transactional.id", a.get("id")));
             KafkaConsumer<byte[], byte[]> c = new KafkaConsumer<>(
                 inGroup(a, "isolation.level", "read_committed", "max.poll.records", 50))) {
            p.initTransactions();
            c.subscribe(List.of((String) a.get("topic")));
            while (end.isAlive()) {
                ConsumerRecords<byte[], byte[]> records = c.poll(Duration.ofMillis(200));
                if (records.isEmpty()) continue;
                try {
                    copySome(a, p, c, records);
                } catch (ProducerFencedException | FencedInstanceIdException | OutOfOrderSequenceException
                         | AuthorizationException | UnsupportedVersionException fatal) {
                    throw fatal;
                } catch (KafkaException e) {
                    event(Map.of("event", "aborted", "text", e.toString()));
                    p.abortTransaction();
                    Map<TopicPartition, OffsetAndMetadata> committed = c.committed(c.assignment());
                    for (TopicPartition t : c.assignment()) {
                        c.seek(t, committed.get(t) == null ? 0 : committed.get(t).offset());
                    }
                }
            }
        }
    }

    private static void copySome(Map<String, Object> a, KafkaProducer<byte[], byte[]> p,
            KafkaConsumer<byte[], byte[]> c, ConsumerRecords<byte[], byte[]> records) throws InterruptedException {
        p.beginTransaction();
        Map<TopicPartition, OffsetAndMetadata> at = new HashMap<>();
        for (ConsumerRecord<byte[], byte[]> r : records) {
            p.send(new ProducerRecord<>((String) a.get("to"), r.partition(), r.key(), r.value()));
            at.put(new TopicPartition(r.topic(), r.partition()), new OffsetAndMetadata(r.offset() + 1));
        }
        Thread.sleep(number(a, "pause"));
        p.sendOffsetsToTransaction(at, c.groupMetadata());
        p.commitTransaction();
    }

    private static void admin(Map<String, Object> a) throws Exception {
        String topic = (String) a.get("topic");
        TopicPartition filled = new TopicPartition((String) a.get("filled"), 0);
        ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        try (Admin admin = Admin.create(properties(a))) {
            admin.createTopics(List.of(new NewTopic(topic, 2, (short) 1).configs(Map.of("retention.ms", "3600000"))))
                .all().get();
            seen(admin, resource, "created");
            admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(4))).all().get();
            seen(admin, resource, "grown");
            AlterConfigOp set = new AlterConfigOp(new ConfigEntry("retention.ms", "7200000"), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(resource, List.of(set))).all().get();
            seen(admin, resource, "altered");
            event(Map.of("event", "groups", "groups", groups(admin)));
            long first = admin.deleteRecords(Map.of(filled, RecordsToDelete.beforeOffset(5)))
                .lowWatermarks().get(filled).get().lowWatermark();
            event(Map.of("event", "cut", "first", first));
            admin.deleteTopics(List.of(topic)).all().get();
            event(Map.of("event", "deleted", "topics", admin.listTopics().names().get()));
        }
    }

    private static void acls(Map<String, Object> a) throws Exception {
        try (Admin admin = Admin.create(properties(a))) {
            admin.createAcls(List.of(new AclBinding(
                new ResourcePattern(ResourceType.TOPIC, (String) a.get("topic"), PatternType.PREFIXED),
                new AccessControlEntry("User:alice", "*", AclOperation.WRITE, AclPermissionType.ALLOW)))).all().get();
            admin.describeAcls(AclBindingFilter.ANY).values().get().forEach(acl -> tell("listed", acl));
            AclBindingFilter bobs = new AclBindingFilter(ResourcePatternFilter.ANY,
                new AccessControlEntryFilter("User:bob", null, AclOperation.ANY, AclPermissionType.ANY));
            admin.deleteAcls(List.of(bobs)).all().get().forEach(acl -> tell("deleted", acl));
        }
    }

    private static void tell(String kind, AclBinding acl) {
        ResourcePattern r = acl.pattern();
        AccessControlEntry e = acl.entry();
        event(Map.of("event", kind, "acl", List.of(r.resourceType().code(), r.name(), r.patternType().code(),
            e.principal(), e.host(), e.operation().code(), e.permissionType().code())));
    }

    /** The call that both versions have. */
    @SuppressWarnings({"deprecation", "removal"})
    private static List<String> groups(Admin admin) throws Exception {
        return admin.listConsumerGroups().all().get().stream().map(g -> g.groupId()).collect(Collectors.toList());
    }

    private static void seen(Admin admin, ConfigResource resource, String step) throws Exception {
        int partitions = admin.describeTopics(List.of(resource.name())).allTopicNames().get()
            .get(resource.name()).partitions().size();
        String retention = admin.describeConfigs(List.of(resource)).all().get().get(resource).get("retention.ms").value();
        event(Map.of("event", step, "partitions", partitions, "retention", retention));
    }
}
