package main

import (
	"fmt"
	"time"

	"github.com/IBM/sarama"
	"lipno/drivers/line"
)

// Copies as the library's own example does: a producer for each partition, whose transactional id is the partition's.
type copier struct{ line.Arguments }

func copyTopic(a line.Arguments) error { return join(a, copier{a}) }

func (copier) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (copier) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (a copier) producer(partition int32) (sarama.AsyncProducer, error) {
	c := config(a.Arguments)
	c.Producer.Transaction.ID = fmt.Sprintf("%s-%d", a.ID, partition)
	// What a killed copier had committed of a group holds up the next one until its transaction ends by time: the id
	// that would end it is only used once the partition has been given out.
	c.Producer.Transaction.Timeout = 10 * time.Second
	c.Producer.Return.Successes = false
	c.Producer.Return.Errors = false
	return sarama.NewAsyncProducer(a.Brokers(), c)
}

func (a copier) ConsumeClaim(s sarama.ConsumerGroupSession, c sarama.ConsumerGroupClaim) error {
	p, err := a.producer(c.Partition())
	if err != nil {
		return err
	}
	defer func() { p.Close() }()
	group := sarama.NewConsumerGroupMetadataFromSession(s, a.Group, nil)
	return each(s, c, 50, func(some []*sarama.ConsumerMessage) error {
		if err := p.BeginTxn(); err != nil {
			return err
		}
		for _, m := range some {
			p.Input() <- &sarama.ProducerMessage{
				Topic: a.To, Partition: m.Partition, Key: sarama.ByteEncoder(m.Key), Value: sarama.ByteEncoder(m.Value),
			}
		}
		a.Pause()
		add := func() error { return p.AddMessageToTxnWithGroupMetadata(some[len(some)-1], group, nil) }
		if err := a.finish(p, add); err != nil {
			return err
		}
		return a.finish(p, p.CommitTxn)
	})
}

// Tries again, or aborts and gives the partition back, which then begins at its last committed offset.
func (a copier) finish(p sarama.AsyncProducer, step func() error) error {
	for {
		err := step()
		if err == nil {
			return nil
		}
		if p.TxnStatus()&sarama.ProducerTxnFlagFatalError != 0 {
			return err
		}
		if p.TxnStatus()&sarama.ProducerTxnFlagAbortableError != 0 {
			line.Event("aborted", map[string]any{"text": err.Error()})
			for p.AbortTxn() != nil && p.TxnStatus()&sarama.ProducerTxnFlagFatalError == 0 {
				time.Sleep(100 * time.Millisecond)
			}
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}
