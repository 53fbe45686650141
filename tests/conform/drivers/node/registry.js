// Confluent's serializers for Node: see cases/registry/test_serializers.py.
'use strict'

const fs = require('node:fs')
const https = require('node:https')
const readline = require('node:readline')
const sr = require('@confluentinc/schemaregistry')

const SERIALIZERS = { AVRO: sr.AvroSerializer, JSON: sr.JsonSerializer }
const DESERIALIZERS = { AVRO: sr.AvroDeserializer, JSON: sr.JsonDeserializer, PROTOBUF: sr.ProtobufDeserializer }

async function write(client, r) {
  // Left to itself, a serializer would guess a schema from the value.
  await client.register(`${r.topic}-value`, { schemaType: r.format, schema: r.schema })
  const serializer = new SERIALIZERS[r.format](client, sr.SerdeType.VALUE, { useLatestVersion: true })
  return { bytes: (await serializer.serialize(r.topic, r.value)).toString('base64') }
}

async function read(client, r) {
  const deserializer = new DESERIALIZERS[r.format](client, sr.SerdeType.VALUE, {})
  return { value: await deserializer.deserialize(r.topic, Buffer.from(r.bytes, 'base64')) }
}

async function answer(r) {
  const client = new sr.SchemaRegistryClient({
    baseURLs: [r.url],
    basicAuthCredentials: { credentialsSource: 'USER_INFO', userInfo: `${r.user}:${r.password}` },
    createAxiosDefaults: { httpsAgent: new https.Agent({ ca: fs.readFileSync(r.ca) }) },
  })
  try {
    return await { write, read }[r.do](client, r)
  } catch (e) {
    if (e instanceof sr.RestError) return { refused: e.status }
    throw e
  }
}

// A message of Protobuf has its type's name beside its fields, and 64 bits as a BigInt.
const plain = (key, value) => (key === '$typeName' ? undefined : typeof value === 'bigint' ? Number(value) : value)

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    fs.writeSync(1, JSON.stringify(await answer(JSON.parse(line)), plain) + '\n')
  }
}

main()
