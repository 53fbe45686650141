// Package line is the drivers' side of the client suite's line protocol, which cases/support/drivers.py describes.
package line

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"
)

// Arguments of all operations; each uses some.
type Arguments struct {
	Bootstrap  string            `json:"bootstrap"`
	Topic      string            `json:"topic"`
	Group      string            `json:"group"`
	Rack       string            `json:"rack"`
	Partitions int32             `json:"partitions"`
	Count      int               `json:"count"`
	Time       *int64            `json:"time"`
	To         string            `json:"to"`
	ID         string            `json:"id"`
	PauseMs    int               `json:"pause"`
	Filled     string            `json:"filled"`
	Configs    map[string]string `json:"configs"`
	Security   Security          `json:"security"`
}

// Brokers are the addresses of Bootstrap, which commas separate.
func (a Arguments) Brokers() []string {
	return strings.Split(a.Bootstrap, ",")
}

// Pause is what passes before each commit, so that a kill finds an open transaction.
func (a Arguments) Pause() { time.Sleep(time.Duration(a.PauseMs) * time.Millisecond) }

// Header is a pair; names may repeat.
type Header struct {
	Name  string `json:"name"`
	Value []byte `json:"value"`
}

// Record in the form of cases/support/records.py: bytes in base64, null is nil.
type Record struct {
	Event     string   `json:"event,omitempty"`
	Partition int32    `json:"partition"`
	Timestamp int64    `json:"timestamp"`
	Key       []byte   `json:"key"`
	Value     []byte   `json:"value"`
	Headers   []Header `json:"headers"`
}

// Batch is a line of what is to be produced.
type Batch struct {
	Codec   string   `json:"codec"`
	Records []Record `json:"records"`
}

// Operation is one of the protocol's.
type Operation func(Arguments) error

var (
	out  sync.Mutex
	last string
)

func print(event any) {
	text, err := json.Marshal(event)
	if err != nil {
		panic(err)
	}
	out.Lock()
	defer out.Unlock()
	fmt.Println(string(text))
}

// Event prints one with its fields.
func Event(kind string, fields map[string]any) {
	event := map[string]any{"event": kind}
	for k, v := range fields {
		event[k] = v
	}
	print(event)
}

// Partitions tells of a set of partitions.
func Partitions(kind string, partitions []int32) {
	sorted := append([]int32{}, partitions...)
	slices.Sort(sorted)
	Event(kind, map[string]any{"partitions": sorted})
}

// Has tells which partitions a member has now, if that changed.
func Has(partitions []int32) {
	sorted := append([]int32{}, partitions...)
	slices.Sort(sorted)
	if text := fmt.Sprint(sorted); text != last {
		last = text
		Event("has", map[string]any{"partitions": sorted})
	}
}

// Consumed prints a record.
func Consumed(r Record) {
	r.Event = "record"
	print(r)
}

// Batches hands out what standard input has.
func Batches(send func(Batch) error) error {
	in := json.NewDecoder(bufio.NewReader(os.Stdin))
	for {
		var b Batch
		if err := in.Decode(&b); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := send(b); err != nil {
			return err
		}
		Event("sent", map[string]any{"count": len(b.Records)})
	}
}

// Stopped is closed when standard input ends.
func Stopped() <-chan struct{} {
	stopped := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(stopped)
	}()
	return stopped
}

// Main runs the operation that the command line names.
func Main(library, module string, operations map[string]Operation) {
	info, _ := debug.ReadBuildInfo()
	for _, d := range info.Deps {
		if d.Path == module {
			Event("client", map[string]any{"version": library + " " + d.Version[1:]})
		}
	}
	var a Arguments
	err := json.Unmarshal([]byte(os.Args[2]), &a)
	if err == nil {
		err = operations[os.Args[1]](a)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "failed:", err)
		os.Exit(1)
	}
	Event("left", nil)
}
