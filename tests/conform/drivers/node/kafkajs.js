// The driver of kafkajs: see cases/support/drivers.py.
'use strict'

const fs = require('node:fs')
const readline = require('node:readline')
const { setTimeout: sleep } = require('node:timers/promises')
const { CompressionTypes, ConfigResourceTypes, Kafka, logLevel } = require('kafkajs')
const { AclOperationTypes, AclPermissionTypes, AclResourceTypes, ResourcePatternTypes } = require('kafkajs')

// Written at once: process.exit throws away what process.stdout still holds.
const event = (kind, fields = {}) => fs.writeSync(1, JSON.stringify({ event: kind, ...fields }) + '\n')
const complain = (text) => fs.writeSync(2, `${text}\n`)
const bytes = (text) => (text === null ? null : Buffer.from(text, 'base64'))
const text = (value) => (value === null ? null : Buffer.from(value).toString('base64'))
const stopped = () => new Promise((done) => process.stdin.resume().on('end', done))

const secured = ({ ca, certificate, mechanism, user, password }) => {
  const pem = certificate && fs.readFileSync(certificate)
  return {
    ssl: { ca: fs.readFileSync(ca), cert: pem, key: pem },
    sasl: mechanism && { mechanism, username: user, password },
    // Its default, 10 s before a session's end, would mean before every request here.
    reauthenticationThreshold: 1000,
  }
}

const kafka = (a) =>
  new Kafka({
    brokers: a.bootstrap.split(','),
    ...(a.security && secured(a.security)),
    // A transaction begins while the last one's markers are still written, and is refused until then: its default
    // first pause of 300 ms would be spent on every one of them. Never giving up is what an idempotent producer needs.
    retry: { initialRetryTime: 30, retries: Number.MAX_SAFE_INTEGER },
    logLevel: logLevel.WARN,
    logCreator: () => ({ label, log }) => complain(`${label} ${log.message} ${log.error ?? ''}`),
  })

// Headers are a map of a name to its values.
const toMap = (headers) => {
  const map = {}
  for (const { name, value } of headers) (map[name] ??= []).push(bytes(value))
  return map
}
const fromMap = (map) =>
  Object.entries(map).flatMap(([name, values]) => [values].flat().map((value) => ({ name, value: text(value) })))

async function produce(a) {
  // One request at a time is what the library asks for with an idempotent producer.
  const producer = kafka(a).producer({ idempotent: true, maxInFlightRequests: 1 })
  await producer.connect()
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const { codec, records } = JSON.parse(line)
    // A call for each partition: a retry drops the records of a partition whose new leader has answered for another.
    for (const ofPartition of Map.groupBy(records, (r) => r.partition).values()) {
      await producer.send({
        topic: a.topic,
        compression: codec === 'gzip' ? CompressionTypes.GZIP : CompressionTypes.None,
        messages: ofPartition.map((r) => ({
          partition: r.partition,
          timestamp: String(r.timestamp),
          key: bytes(r.key),
          value: bytes(r.value),
          headers: toMap(r.headers),
        })),
      })
    }
    event('sent', { count: records.length })
  }
  await producer.disconnect()
}

// The library reads in groups only; what a partition begins with is set by `seek`.
async function consume(a) {
  const consumer = kafka(a).consumer({ groupId: `kafkajs-${a.topic}-${a.time}` })
  let start = []
  if (a.time !== undefined) {
    const client = kafka(a).admin()
    await client.connect()
    start = await client.fetchTopicOffsetsByTimestamp(a.topic, a.time)
    await client.disconnect()
    event('start', { offsets: Object.fromEntries(start.map((s) => [s.partition, Number(s.offset)])) })
  }
  await consumer.connect()
  await consumer.subscribe({ topic: a.topic, fromBeginning: true })
  let left = a.count
  await new Promise((done, failed) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => failed(payload.error))
    consumer.run({
      autoCommit: false,
      eachMessage: async ({ partition, message: m }) => {
        if (left === 0) return
        const headers = fromMap(m.headers)
        event('record', { partition, timestamp: Number(m.timestamp), key: text(m.key), value: text(m.value), headers })
        left -= 1
        if (left === 0) done()
      },
    })
    for (const { partition, offset } of start) consumer.seek({ topic: a.topic, partition, offset })
  })
  await consumer.disconnect()
}

// It joins anew only between two fetches: 5 s of waiting for records, its default, would be most of a session.
const inGroup = (a) =>
  kafka(a).consumer({ groupId: a.group, sessionTimeout: 6000, heartbeatInterval: 1000, maxWaitTimeInMs: 200 })

// Runs until standard input ends; what the library cannot go on from ends the driver.
async function run(consumer, a, eachBatch) {
  await consumer.connect()
  await consumer.subscribe({ topic: a.topic, fromBeginning: true })
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    complain(`crashed: ${payload.error}, restart: ${payload.restart}`)
    if (!payload.restart) process.exit(1)
  })
  await consumer.run({ autoCommit: false, eachBatchAutoResolve: false, eachBatch })
  await stopped()
  await consumer.disconnect()
}

async function member(a) {
  const consumer = inGroup(a)
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
    const partitions = (payload.memberAssignment[a.topic] ?? []).toSorted()
    event('assigned', { partitions })
    event('has', { partitions })
  })
  consumer.on(consumer.events.REBALANCING, () => event('has', { partitions: [] }))
  await run(consumer, a, async ({ batch, resolveOffset, commitOffsetsIfNecessary, uncommittedOffsets, isStale }) => {
    if (isStale() || batch.messages.length === 0) return
    const first = Number(batch.messages[0].offset)
    event('records', { partition: batch.partition, first, count: batch.messages.length })
    resolveOffset(batch.lastOffset())
    await commitOffsetsIfNecessary(uncommittedOffsets())
  })
}

async function copy(a) {
  const newProducer = () => kafka(a).producer({ transactionalId: a.id, idempotent: true, maxInFlightRequests: 1 })
  let producer = newProducer()
  await producer.connect()
  // kafkajs does not repeat an EndTxn that failed, and its producer then refuses all transactions. A new producer ends the
  // last transaction, and the group's offset tells how it ended.
  const committedOffset = async (partition) => {
    const client = kafka(a).admin()
    try {
      await producer.disconnect()
      producer = newProducer()
      await producer.connect()
      await (await producer.transaction()).abort()
      await client.connect()
      const [{ partitions }] = await client.fetchOffsets({ groupId: a.group, topics: [a.topic] })
      return partitions.find((own) => own.partition === partition).offset
    } catch (e) {
      if (!e.retriable) throw e
      await sleep(100)
      return committedOffset(partition)
    } finally {
      await client.disconnect()
    }
  }
  const copySome = async (partition, some) => {
    const offset = String(Number(some.at(-1).offset) + 1)
    const transaction = await producer.transaction()
    try {
      const messages = some.map(({ key, value }) => ({ partition, key, value }))
      await transaction.send({ topic: a.to, messages })
      await sleep(a.pause)
      const topics = [{ topic: a.topic, partitions: [{ partition, offset }] }]
      await transaction.sendOffsets({ consumerGroupId: a.group, topics })
      await transaction.commit()
    } catch (e) {
      const isAborted = transaction.isActive() && (await transaction.abort().then(() => true, () => false))
      if (!isAborted && (await committedOffset(partition)) === offset) return
      event('aborted', { text: String(e) })
      throw e
    }
  }
  await run(inGroup(a), a, async ({ batch, resolveOffset, heartbeat, isRunning, isStale }) => {
    for (let at = 0; at < batch.messages.length && isRunning() && !isStale(); at += 50) {
      const some = batch.messages.slice(at, at + 50)
      await copySome(batch.partition, some)
      resolveOffset(some.at(-1).offset)
      await heartbeat()
    }
  })
  await producer.disconnect()
}

const retention = (value) => [{ name: 'retention.ms', value }]

async function admin(a) {
  const client = kafka(a).admin()
  await client.connect()
  const resource = { type: ConfigResourceTypes.TOPIC, name: a.topic }
  const seen = async (step) => {
    const { topics } = await client.fetchTopicMetadata({ topics: [a.topic] })
    const { resources } = await client.describeConfigs({ resources: [{ ...resource, configNames: ['retention.ms'] }] })
    event(step, { partitions: topics[0].partitions.length, retention: resources[0].configEntries[0].configValue })
  }
  await client.createTopics({ topics: [{ topic: a.topic, numPartitions: 2, configEntries: retention('3600000') }] })
  await seen('created')
  await client.createPartitions({ topicPartitions: [{ topic: a.topic, count: 4 }] })
  await seen('grown')
  await client.alterConfigs({ resources: [{ ...resource, configEntries: retention('7200000') }] })
  await seen('altered')
  event('groups', { groups: (await client.listGroups()).groups.map((g) => g.groupId) })
  await client.deleteTopicRecords({ topic: a.filled, partitions: [{ partition: 0, offset: '5' }] })
  event('cut', { first: Number((await client.fetchTopicOffsets(a.filled))[0].low) })
  await client.deleteTopics({ topics: [a.topic] })
  event('deleted', { topics: await client.listTopics() })
  await client.disconnect()
}

const tell = (kind, r) =>
  event(kind, {
    acl: [r.resourceType, r.resourceName, r.resourcePatternType, r.principal, r.host, r.operation, r.permissionType],
  })

async function acls(a) {
  const client = kafka(a).admin()
  await client.connect()
  const write = {
    resourceType: AclResourceTypes.TOPIC,
    resourceName: a.topic,
    resourcePatternType: ResourcePatternTypes.PREFIXED,
    principal: 'User:alice',
    host: '*',
    operation: AclOperationTypes.WRITE,
    permissionType: AclPermissionTypes.ALLOW,
  }
  await client.createAcls({ acl: [write] })
  const all = {
    resourceType: AclResourceTypes.ANY,
    resourcePatternType: ResourcePatternTypes.ANY,
    operation: AclOperationTypes.ANY,
    permissionType: AclPermissionTypes.ANY,
  }
  const { resources } = await client.describeAcls(all)
  for (const resource of resources) for (const acl of resource.acls) tell('listed', { ...resource, ...acl })
  const { filterResponses } = await client.deleteAcls({ filters: [{ ...all, principal: 'User:bob' }] })
  for (const acl of filterResponses[0].matchingAcls) tell('deleted', acl)
  await client.disconnect()
}

async function main([operation, args]) {
  event('client', { version: `kafkajs ${require('kafkajs/package.json').version}` })
  await { produce, consume, member, copy, admin, acls }[operation](JSON.parse(args))
  event('left')
}

main(process.argv.slice(2)).then(
  () => process.exit(0),
  (e) => {
    complain(e.stack)
    process.exit(1)
  },
)
