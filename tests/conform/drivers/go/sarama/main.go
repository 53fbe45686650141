// The driver of sarama: see cases/support/drivers.py.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/IBM/sarama"
	"lipno/drivers/line"
)

var codecs = map[string]sarama.CompressionCodec{
	"none":   sarama.CompressionNone,
	"gzip":   sarama.CompressionGZIP,
	"snappy": sarama.CompressionSnappy,
	"lz4":    sarama.CompressionLZ4,
	"zstd":   sarama.CompressionZSTD,
}

func config(a line.Arguments) *sarama.Config {
	c := sarama.NewConfig()
	secure(c, a.Security)
	c.Consumer.IsolationLevel = sarama.ReadCommitted
	c.Consumer.Offsets.Initial = sarama.OffsetOldest
	c.Consumer.Offsets.AutoCommit.Enable = false
	c.Consumer.Return.Errors = true
	c.Consumer.Group.Session.Timeout = 6 * time.Second
	c.Consumer.Group.Heartbeat.Interval = time.Second
	c.Producer.Return.Successes = true
	c.Producer.RequiredAcks = sarama.WaitForAll
	c.Producer.Partitioner = sarama.NewManualPartitioner
	// The library asks for one request at a time with an idempotent producer.
	c.Producer.Idempotent = true
	c.Net.MaxOpenRequests = 1
	// Its 50 retries with 10 ms between them end before a broker is back.
	c.Producer.Retry.Backoff = 200 * time.Millisecond
	return c
}

func produce(a line.Arguments) error {
	var p sarama.SyncProducer
	codec := ""
	err := line.Batches(func(b line.Batch) error {
		if b.Codec != codec {
			if p != nil {
				if err := p.Close(); err != nil {
					return err
				}
			}
			codec = b.Codec
			c := config(a)
			c.Producer.Compression = codecs[codec]
			var err error
			if p, err = sarama.NewSyncProducer(a.Brokers(), c); err != nil {
				return err
			}
		}
		rows := make([]*sarama.ProducerMessage, 0, len(b.Records))
		for _, r := range b.Records {
			row := &sarama.ProducerMessage{Topic: a.Topic, Partition: r.Partition, Timestamp: time.UnixMilli(r.Timestamp)}
			// A nil ByteEncoder is not null but empty.
			if r.Key != nil {
				row.Key = sarama.ByteEncoder(r.Key)
			}
			if r.Value != nil {
				row.Value = sarama.ByteEncoder(r.Value)
			}
			for _, h := range r.Headers {
				row.Headers = append(row.Headers, sarama.RecordHeader{Key: []byte(h.Name), Value: h.Value})
			}
			rows = append(rows, row)
		}
		err := p.SendMessages(rows)
		// The text of the whole list only counts its errors.
		if each, ok := err.(sarama.ProducerErrors); ok {
			return each[0]
		}
		return err
	})
	if err != nil {
		return err
	}
	return p.Close()
}

func consume(a line.Arguments) error {
	client, err := sarama.NewClient(a.Brokers(), config(a))
	if err != nil {
		return err
	}
	defer client.Close()
	start := map[int32]int64{}
	for p := range a.Partitions {
		start[p] = sarama.OffsetOldest
		if a.Time != nil {
			if start[p], err = client.GetOffset(a.Topic, p, *a.Time); err != nil {
				return err
			}
		}
	}
	if a.Time != nil {
		line.Event("start", map[string]any{"offsets": start})
	}
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return err
	}
	defer consumer.Close()
	got, failed := make(chan *sarama.ConsumerMessage), make(chan error)
	for p, offset := range start {
		partition, err := consumer.ConsumePartition(a.Topic, p, offset)
		if err != nil {
			return err
		}
		go func() {
			for m := range partition.Messages() {
				got <- m
			}
		}()
		go func() {
			for err := range partition.Errors() {
				failed <- err
			}
		}()
	}
	for range a.Count {
		select {
		case m := <-got:
			row := line.Record{Partition: m.Partition, Timestamp: m.Timestamp.UnixMilli(), Key: m.Key, Value: m.Value}
			for _, h := range m.Headers {
				row.Headers = append(row.Headers, line.Header{Name: string(h.Key), Value: h.Value})
			}
			line.Consumed(row)
		case err := <-failed:
			return err
		}
	}
	return nil
}

// Joins a group until standard input ends; the handler says what is done with a partition.
func join(a line.Arguments, handler sarama.ConsumerGroupHandler) error {
	group, err := sarama.NewConsumerGroup(a.Brokers(), a.Group, config(a))
	if err != nil {
		return err
	}
	go func() {
		for err := range group.Errors() {
			fmt.Fprintln(os.Stderr, err)
		}
	}()
	ctx, cancel := context.WithCancel(context.Background())
	stopped := line.Stopped()
	go func() {
		<-stopped
		cancel()
	}()
	// Consume returns at each rebalance, and with an error when the broker is away.
	for ctx.Err() == nil {
		if err := group.Consume(ctx, []string{a.Topic}, handler); err != nil {
			fmt.Fprintln(os.Stderr, err)
			time.Sleep(100 * time.Millisecond)
		}
	}
	return group.Close()
}

// Hands out what has come of a partition, at most `most` records at once, until the partition goes.
func each(s sarama.ConsumerGroupSession, c sarama.ConsumerGroupClaim, most int, do func([]*sarama.ConsumerMessage) error) error {
	for {
		var some []*sarama.ConsumerMessage
		select {
		case m, ok := <-c.Messages():
			if !ok {
				return nil
			}
			some = append(some, m)
		case <-s.Context().Done():
			return nil
		}
		for len(some) < most && len(c.Messages()) > 0 {
			m, ok := <-c.Messages()
			if !ok {
				break
			}
			some = append(some, m)
		}
		if err := do(some); err != nil {
			return err
		}
	}
}

type reader struct{ topic string }

func (r reader) Setup(s sarama.ConsumerGroupSession) error {
	line.Partitions("assigned", s.Claims()[r.topic])
	line.Has(s.Claims()[r.topic])
	return nil
}

func (r reader) Cleanup(s sarama.ConsumerGroupSession) error {
	line.Partitions("revoked", s.Claims()[r.topic])
	line.Has(nil)
	return nil
}

func (r reader) ConsumeClaim(s sarama.ConsumerGroupSession, c sarama.ConsumerGroupClaim) error {
	return each(s, c, 500, func(some []*sarama.ConsumerMessage) error {
		line.Event("records", map[string]any{"partition": c.Partition(), "first": some[0].Offset, "count": len(some)})
		s.MarkMessage(some[len(some)-1], "")
		s.Commit()
		return nil
	})
}

func member(a line.Arguments) error { return join(a, reader{a.Topic}) }

func main() {
	line.Main("sarama", "github.com/IBM/sarama", map[string]line.Operation{
		"produce": produce, "consume": consume, "member": member, "copy": copyTopic, "admin": admin, "terraform": terraform,
		"acls": acls,
	})
}
