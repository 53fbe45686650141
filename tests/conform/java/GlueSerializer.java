// The serializer of AWS Glue's schema registry: see cases/schemas/test_glue.py.

import com.amazonaws.services.schemaregistry.serializers.GlueSchemaRegistryKafkaSerializer;
import com.amazonaws.services.schemaregistry.serializers.json.JsonDataWithSchema;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.DescriptorProtos.FileDescriptorProto;
import com.google.protobuf.Descriptors.Descriptor;
import com.google.protobuf.Descriptors.FileDescriptor;
import com.google.protobuf.DynamicMessage;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.io.DecoderFactory;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;

public class GlueSerializer {
    private static final ObjectMapper JSON = new ObjectMapper();

    private static Object message(JsonNode r) throws Exception {
        var file = FileDescriptor.buildFrom(FileDescriptorProto.parseFrom(r.get("schema").binaryValue()), new FileDescriptor[0]);
        Descriptor type = null;
        for (String name : r.get("message").asText().split("[.]")) {
            type = type == null ? file.findMessageTypeByName(name) : type.findNestedTypeByName(name);
        }
        return DynamicMessage.parseFrom(type, r.get("value").binaryValue());
    }

    private static Object value(JsonNode r) throws Exception {
        String schema = r.get("schema").toString(), value = r.get("value").toString();
        return switch (r.get("format").asText()) {
            case "AVRO" -> {
                Schema parsed = new Schema.Parser().parse(schema);
                yield new GenericDatumReader<>(parsed).read(null, DecoderFactory.get().jsonDecoder(parsed, value));
            }
            case "JSON" -> JsonDataWithSchema.builder(schema, value).build();
            default -> message(r);
        };
    }

    public static void main(String[] arguments) throws Exception {
        var keys = StaticCredentialsProvider.create(AwsBasicCredentials.create("person", "person-secret"));
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            JsonNode r = JSON.readTree(line);
            var configs = new HashMap<String, Object>(Map.of("region", "us-east-1", "endpoint", arguments[0]));
            configs.put("schemaAutoRegistrationEnabled", "true");
            configs.put("dataFormat", r.get("format").asText());
            configs.put("compression", r.get("compression").asText());
            try (var serializer = new GlueSchemaRegistryKafkaSerializer(keys, configs)) {
                System.out.println(JSON.writeValueAsString(serializer.serialize(r.get("topic").asText(), value(r))));
            }
        }
    }
}
