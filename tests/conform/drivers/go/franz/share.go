// Members of share groups: see cases/share_groups/members.py.
package main

import (
	"encoding/json"
	"io"
	"os"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"lipno/drivers/line"
)

var verdicts = map[string]kgo.AckStatus{
	"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject, "renew": kgo.AckRenew,
}

func shareClient(a line.Arguments, options ...kgo.Opt) (*kgo.Client, error) {
	options = append(options, kgo.ShareGroup(a.Group), kgo.ConsumeTopics(a.Topic))
	if a.Count > 0 {
		options = append(options, kgo.ShareMaxRecords(int32(a.Count)), kgo.ShareMaxRecordsStrict())
	}
	return client(a, options...)
}

// What the broker has said of each partition's acknowledgements: the first error, or "".
type outcomes struct {
	sync.Mutex
	of map[int32]string
}

func (o *outcomes) add(_ *kgo.Client, results kgo.ShareAckResults) {
	o.Lock()
	defer o.Unlock()
	for _, result := range results {
		if o.of[result.Partition] == "" {
			o.of[result.Partition] = ""
			if result.Err != nil {
				o.of[result.Partition] = result.Err.Error()
			}
		}
	}
}

func (o *outcomes) take() map[int32]string {
	o.Lock()
	defer o.Unlock()
	taken := o.of
	o.of = map[int32]string{}
	return taken
}

// Does what its standard input says.
func share(a line.Arguments) error {
	told := &outcomes{of: map[int32]string{}}
	cl, err := shareClient(a, kgo.ShareAckCallback(told.add))
	if err != nil {
		return err
	}
	defer cl.Close()

	var held []*kgo.Record
	for in := json.NewDecoder(os.Stdin); ; {
		var step struct{ Verdicts []string }
		if err := in.Decode(&step); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}

		if step.Verdicts == nil {
			held = poll(cl.PollRecords, 0).Records()
			records := [][]any{}
			for _, r := range held {
				records = append(records, []any{r.Partition, r.Offset, r.DeliveryCount(), string(r.Value)})
			}
			line.Event("polled", map[string]any{"records": records})
			continue
		}

		told.take()
		for i, r := range held {
			r.Ack(verdicts[step.Verdicts[i]])
		}
		if err := cl.FlushAcks(ctx); err != nil {
			return err
		}
		line.Event("acknowledged", map[string]any{"outcomes": told.take()})
	}
}

// Accepts all records as fast as it can, until its standard input ends.
func drain(a line.Arguments) error {
	cl, err := shareClient(a)
	if err != nil {
		return err
	}
	defer cl.Close()

	untold := 0
	for stopped := line.Stopped(); ; {
		select {
		case <-stopped:
			return nil
		default:
		}
		count := poll(cl.PollRecords, 0).NumRecords()
		untold += count
		if count == 0 && untold > 0 {
			line.Event("drained", map[string]any{"count": untold})
			untold = 0
		}
	}
}
