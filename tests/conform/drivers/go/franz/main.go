// The driver of franz-go: see cases/support/drivers.py.
package main

import (
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"lipno/drivers/line"
)

var (
	ctx    = context.Background()
	codecs = map[string]kgo.CompressionCodec{
		"none":   kgo.NoCompression(),
		"gzip":   kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(),
		"lz4":    kgo.Lz4Compression(),
		"zstd":   kgo.ZstdCompression(),
	}
)

func client(a line.Arguments, options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, common(a)...)...)
}

func common(a line.Arguments) []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(a.Brokers()...),
		kgo.Rack(a.Rack),
		kgo.DialTLSConfig(a.Security.TLS),
		mechanisms(a.Security),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}
}

func produce(a line.Arguments) error {
	var cl *kgo.Client
	codec := ""
	err := line.Batches(func(b line.Batch) error {
		if b.Codec != codec {
			if cl != nil {
				cl.Close()
			}
			codec = b.Codec
			var err error
			if cl, err = client(a, kgo.ProducerBatchCompression(codecs[codec])); err != nil {
				return err
			}
		}
		rows := make([]*kgo.Record, 0, len(b.Records))
		for _, r := range b.Records {
			row := &kgo.Record{
				Topic: a.Topic, Partition: r.Partition, Timestamp: time.UnixMilli(r.Timestamp), Key: r.Key, Value: r.Value,
			}
			for _, h := range r.Headers {
				row.Headers = append(row.Headers, kgo.RecordHeader{Key: h.Name, Value: h.Value})
			}
			rows = append(rows, row)
		}
		return cl.ProduceSync(ctx, rows...).FirstErr()
	})
	cl.Close()
	return err
}

func consume(a line.Arguments) error {
	start := map[int32]kgo.Offset{}
	for p := range a.Partitions {
		start[p] = kgo.NewOffset().AtStart()
	}
	if a.Time != nil {
		cl, err := client(a)
		if err != nil {
			return err
		}
		defer cl.Close()
		found, err := kadm.NewClient(cl).ListOffsetsAfterMilli(ctx, *a.Time, a.Topic)
		if err != nil {
			return err
		}
		offsets := map[int32]int64{}
		found.Each(func(o kadm.ListedOffset) {
			offsets[o.Partition] = o.Offset
			start[o.Partition] = kgo.NewOffset().At(o.Offset)
		})
		line.Event("start", map[string]any{"offsets": offsets})
	}
	cl, err := client(a, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{a.Topic: start}))
	if err != nil {
		return err
	}
	defer cl.Close()
	for left := a.Count; left > 0; {
		got := cl.PollRecords(ctx, left)
		if err := got.Err(); err != nil {
			return err
		}
		left -= got.NumRecords()
		got.EachRecord(func(r *kgo.Record) {
			row := line.Record{Partition: r.Partition, Timestamp: r.Timestamp.UnixMilli(), Key: r.Key, Value: r.Value}
			for _, h := range r.Headers {
				row.Headers = append(row.Headers, line.Header{Name: h.Key, Value: h.Value})
			}
			line.Consumed(row)
		})
	}
	return nil
}

// What a member has: the library tells of changes only.
type assignment struct {
	sync.Mutex
	topic      string
	partitions map[int32]bool
}

func (s *assignment) changed(kind string, has bool) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		s.Lock()
		defer s.Unlock()
		line.Partitions(kind, topics[s.topic])
		for _, p := range topics[s.topic] {
			if has {
				s.partitions[p] = true
			} else {
				delete(s.partitions, p)
			}
		}
	}
}

func (s *assignment) tell() {
	s.Lock()
	defer s.Unlock()
	all := []int32{}
	for p := range s.partitions {
		all = append(all, p)
	}
	line.Has(all)
}

func group(a line.Arguments) []kgo.Opt {
	return []kgo.Opt{
		kgo.ConsumerGroup(a.Group),
		kgo.ConsumeTopics(a.Topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.SessionTimeout(6 * time.Second),
		kgo.HeartbeatInterval(time.Second),
	}
}

func member(a line.Arguments) error {
	has := &assignment{topic: a.Topic, partitions: map[int32]bool{}}
	cl, err := client(a, append(group(a),
		kgo.DisableAutoCommit(),
		// What was polled is committed before its partition goes.
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(has.changed("assigned", true)),
		kgo.OnPartitionsRevoked(has.changed("revoked", false)),
		kgo.OnPartitionsLost(has.changed("lost", false)),
	)...)
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	for stopped := line.Stopped(); ; {
		select {
		case <-stopped:
			return nil
		default:
		}
		got := poll(cl.PollRecords, 500)
		got.EachPartition(func(p kgo.FetchTopicPartition) {
			if n := len(p.Records); n > 0 {
				line.Event("records", map[string]any{"partition": p.Partition, "first": p.Records[0].Offset, "count": n})
			}
		})
		if got.NumRecords() > 0 {
			if err := cl.CommitUncommittedOffsets(ctx); err != nil {
				return err
			}
		}
		has.tell()
		cl.AllowRebalance()
	}
}

func poll(from func(context.Context, int) kgo.Fetches, most int) kgo.Fetches {
	short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	return from(short, most)
}

// Copies by the library's own session for reading, writing and committing; an error of End says to start anew.
func copyTopic(a line.Arguments) error {
	// What a killed copier had committed of a group holds up the next one until its transaction ends by time: the id
	// that would end it is only used with the first record.
	transactional := []kgo.Opt{kgo.TransactionalID(a.ID), kgo.TransactionTimeout(10 * time.Second)}
	session, err := kgo.NewGroupTransactSession(slices.Concat(common(a), group(a), transactional)...)
	if err != nil {
		return err
	}
	defer session.Close()
	for stopped := line.Stopped(); ; {
		select {
		case <-stopped:
			return nil
		default:
		}
		got := poll(session.PollRecords, 50)
		if got.NumRecords() == 0 {
			continue
		}
		if err := session.Begin(); err != nil {
			return err
		}
		first := kgo.AbortingFirstErrPromise(session.Client())
		got.EachRecord(func(r *kgo.Record) {
			session.Produce(ctx, &kgo.Record{Topic: a.To, Partition: r.Partition, Key: r.Key, Value: r.Value}, first.Promise())
		})
		a.Pause()
		committed, err := session.End(ctx, first.Err() == nil)
		if err != nil {
			return err
		}
		if !committed {
			line.Event("aborted", nil)
		}
	}
}

func admin(a line.Arguments) error {
	cl, err := client(a)
	if err != nil {
		return err
	}
	defer cl.Close()
	return line.Admin(a, administrator{kadm.NewClient(cl)})
}

func main() {
	line.Main("franz-go", "github.com/twmb/franz-go", map[string]line.Operation{
		"produce": produce, "consume": consume, "member": member, "copy": copyTopic, "admin": admin,
		"console": consolePages, "acls": acls, "share": share, "drain": drain,
	})
}
