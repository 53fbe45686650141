package main

import (
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/IBM/sarama"
	"lipno/drivers/line"
)

// What Terraform's provider for Kafka sends for a resource `kafka_topic`: see cases/ecosystem/test_uis.py. After each change it
// reads the topic until it is as written, so a value that comes back in another form is a change that never ends.
type provider struct {
	client sarama.Client
	topic  string
}

const providerTimeout = 10 * time.Second

func terraform(a line.Arguments) error {
	c := sarama.NewConfig()
	c.ClientID = "terraform-provider-kafka"
	// The version that it speaks unless told otherwise.
	c.Version = sarama.V2_7_0_0
	c.Metadata.AllowAutoTopicCreation = false
	client, err := sarama.NewClient(a.Brokers(), c)
	if err != nil {
		return err
	}
	defer client.Close()
	p := provider{client, a.Topic}
	if err := p.versions(c); err != nil {
		return err
	}
	written := map[string]*string{}
	for name, value := range a.Configs {
		written[name] = &value
	}
	if err := p.create(written); err != nil {
		return err
	}
	if err := p.tell("created"); err != nil {
		return err
	}
	// A second run with one value changed, one left out and more partitions.
	delete(written, "retention.ms")
	size := "3000000"
	written["max.message.bytes"] = &size
	if err := p.update(written); err != nil {
		return err
	}
	if err := p.tell("updated"); err != nil {
		return err
	}
	return p.delete()
}

// Each broker is asked which requests it serves, over a connection of its own.
func (p provider) versions(c *sarama.Config) error {
	served := 0
	for _, b := range p.client.Brokers() {
		if err := b.Open(c); err != nil && !errors.Is(err, sarama.ErrAlreadyConnected) {
			return err
		}
		found, err := b.ApiVersions(&sarama.ApiVersionsRequest{})
		if err != nil {
			return err
		}
		served = len(found.ApiKeys)
		if err := b.Close(); err != nil {
			return err
		}
	}
	line.Event("serves", map[string]any{"more than 40": served > 40})
	return nil
}

func (p provider) create(configs map[string]*string) error {
	b, err := p.client.Controller()
	if err != nil {
		return err
	}
	made, err := b.CreateTopics(&sarama.CreateTopicsRequest{
		Version: 3, Timeout: providerTimeout,
		TopicDetails: map[string]*sarama.TopicDetail{
			p.topic: {NumPartitions: 2, ReplicationFactor: 1, ConfigEntries: configs},
		},
	})
	if err != nil {
		return err
	}
	if e := made.TopicErrors[p.topic]; e.Err != sarama.ErrNoError {
		return e
	}
	return nil
}

// What the provider keeps of a topic as its state: configs at a default are not in it.
func (p provider) tell(event string) error {
	if err := p.client.RefreshMetadata(p.topic); err != nil {
		return err
	}
	partitions, err := p.client.Partitions(p.topic)
	if err != nil {
		return err
	}
	replicas, err := p.client.Replicas(p.topic, partitions[0])
	if err != nil {
		return err
	}
	b, err := p.client.Controller()
	if err != nil {
		return err
	}
	found, err := b.DescribeConfigs(&sarama.DescribeConfigsRequest{
		Version: 2, Resources: []*sarama.ConfigResource{{Type: sarama.TopicResource, Name: p.topic}},
	})
	if err != nil {
		return err
	}
	defaults := map[sarama.ConfigSource]bool{
		sarama.SourceDefault: true, sarama.SourceStaticBroker: true, sarama.SourceDynamicDefaultBroker: true,
	}
	configs := map[string]string{}
	for _, e := range found.Resources[0].Configs {
		if !defaults[e.Source] {
			configs[e.Name] = e.Value
		}
	}
	line.Event(event, map[string]any{"partitions": len(partitions), "replicas": len(replicas), "configs": configs})
	return nil
}

func (p provider) update(configs map[string]*string) error {
	b, err := p.client.Controller()
	if err != nil {
		return err
	}
	altered, err := b.AlterConfigs(&sarama.AlterConfigsRequest{
		Version: 1, Resources: []*sarama.AlterConfigsResource{
			{Type: sarama.TopicResource, Name: p.topic, ConfigEntries: maps.Clone(configs)},
		},
	})
	if err != nil {
		return err
	}
	if r := altered.Resources[0]; r.ErrorCode != 0 {
		return errors.New(r.ErrorMsg)
	}
	grown, err := b.CreatePartitions(&sarama.CreatePartitionsRequest{
		Version: 1, Timeout: providerTimeout, TopicPartitions: map[string]*sarama.TopicPartition{p.topic: {Count: 3}},
	})
	if err != nil {
		return err
	}
	if e := grown.TopicPartitionErrors[p.topic]; e.Err != sarama.ErrNoError {
		return e
	}
	return nil
}

func (p provider) delete() error {
	b, err := p.client.Controller()
	if err != nil {
		return err
	}
	gone, err := b.DeleteTopics(&sarama.DeleteTopicsRequest{Version: 3, Topics: []string{p.topic}, Timeout: providerTimeout})
	if err != nil {
		return err
	}
	if e := gone.TopicErrorCodes[p.topic]; e != sarama.ErrNoError {
		return e
	}
	if err := p.client.RefreshMetadata(p.topic); !errors.Is(err, sarama.ErrUnknownTopicOrPartition) {
		return fmt.Errorf("a deleted topic is still there: %v", err)
	}
	return nil
}
