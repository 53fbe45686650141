// Confluent's Java client of the schema registry, as Flink uses it: see cases/registry/test_serializers.py.

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;
import org.apache.flink.formats.avro.registry.confluent.ConfluentSchemaRegistryCoder;

public class Registry {
    private static final ObjectMapper JSON = new ObjectMapper();

    private static ConfluentSchemaRegistryCoder coder(JsonNode r) {
        var configs = Map.of(
            "basic.auth.credentials.source", "USER_INFO",
            "basic.auth.user.info", r.get("user").asText() + ":" + r.get("password").asText(),
            "schema.registry.ssl.truststore.type", "PEM",
            "schema.registry.ssl.truststore.location", r.get("ca").asText());
        var client = new CachedSchemaRegistryClient(r.get("url").asText(), 10, configs);
        return new ConfluentSchemaRegistryCoder(r.get("topic").asText() + "-value", client);
    }

    private static Object write(JsonNode r) throws IOException {
        Schema schema = new Schema.Parser().parse(r.get("schema").asText());
        Object value = new GenericDatumReader<>(schema).read(null, DecoderFactory.get().jsonDecoder(schema, r.get("value").toString()));
        var out = new ByteArrayOutputStream();
        coder(r).writeSchema(schema, out);
        new GenericDatumWriter<>(schema).write(value, EncoderFactory.get().directBinaryEncoder(out, null));
        return Map.of("bytes", out.toByteArray());
    }

    private static Object read(JsonNode r) throws IOException {
        var in = new ByteArrayInputStream(r.get("bytes").binaryValue());
        Object value = new GenericDatumReader<>(coder(r).readSchema(in)).read(null, DecoderFactory.get().binaryDecoder(in, null));
        return Map.of("value", JSON.readTree(value.toString()));
    }

    /** What Confluent's registry would say, because it asks this same class. */
    private static Object judge(JsonNode r) {
        AvroSchema older = new AvroSchema(r.get("old").asText()), newer = new AvroSchema(r.get("new").asText());
        List<String> backward = newer.isBackwardCompatible(older), forward = older.isBackwardCompatible(newer);
        return Map.of("BACKWARD", backward, "FORWARD", forward);
    }

    private static Object answer(JsonNode r) throws IOException {
        try {
            return switch (r.get("do").asText()) {
                case "write" -> write(r);
                case "read" -> read(r);
                case "judge" -> judge(r);
                default -> throw new IllegalArgumentException(r.get("do").asText());
            };
        } catch (IOException e) {
            if (e.getCause() instanceof RestClientException refusal) return Map.of("refused", refusal.getStatus());
            throw e;
        }
    }

    public static void main(String[] arguments) throws IOException {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            out.println(JSON.writeValueAsString(answer(JSON.readTree(line))));
        }
    }
}
