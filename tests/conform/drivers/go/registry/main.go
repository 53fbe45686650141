// franz-go's client of the schema registry, with hamba's Avro: see cases/registry/test_serializers.py.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
)

type request struct {
	Do, URL, CA, User, Password, Topic, Schema string
	Value                                      order
	Bytes                                      []byte
}

// Avro's encoder needs Go's types to tell a long from a double, which JSON does not.
type order struct {
	ID     int64    `avro:"id" json:"id"`
	Item   string   `avro:"item" json:"item"`
	Price  float64  `avro:"price" json:"price"`
	Tags   []string `avro:"tags" json:"tags"`
	Sender struct {
		City string `avro:"city" json:"city"`
	} `avro:"sender" json:"sender"`
}

var header sr.ConfluentHeader

func write(client *sr.Client, r request) (any, error) {
	schema, err := avro.Parse(r.Schema)
	if err != nil {
		return nil, err
	}
	registered, err := client.CreateSchema(context.Background(), r.Topic+"-value", sr.Schema{Schema: r.Schema, Type: sr.TypeAvro})
	if err != nil {
		return nil, err
	}
	var serde sr.Serde
	serde.Register(registered.ID, order{}, sr.EncodeFn(func(v any) ([]byte, error) { return avro.Marshal(schema, v) }))
	written, err := serde.Encode(r.Value)
	return map[string]any{"bytes": written}, err
}

func read(client *sr.Client, r request) (any, error) {
	id, payload, err := header.DecodeID(r.Bytes)
	if err != nil {
		return nil, err
	}
	found, err := client.SchemaByID(context.Background(), id)
	if err != nil {
		return nil, err
	}
	schema, err := avro.Parse(found.Schema)
	if err != nil {
		return nil, err
	}
	var value any
	err = avro.Unmarshal(schema, payload, &value)
	return map[string]any{"value": value}, err
}

func answer(r request) (any, error) {
	pem, err := os.ReadFile(r.CA)
	if err != nil {
		return nil, err
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(pem)
	client, err := sr.NewClient(sr.URLs(r.URL), sr.BasicAuth(r.User, r.Password), sr.DialTLSConfig(&tls.Config{RootCAs: trusted}))
	if err != nil {
		return nil, err
	}
	result, err := map[string]func(*sr.Client, request) (any, error){"write": write, "read": read}[r.Do](client, r)
	if refusal, is := errors.AsType[*sr.ResponseError](err); is {
		return map[string]any{"refused": refusal.StatusCode}, nil
	}
	return result, err
}

func main() {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var r request
		if err := in.Decode(&r); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		result, err := answer(r)
		if err == nil {
			err = out.Encode(result)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}
