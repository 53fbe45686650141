package main

import (
	"fmt"
	"maps"
	"slices"

	"github.com/IBM/sarama"
	"lipno/drivers/line"
)

// Does line.Admin's steps.
type administrator struct {
	sarama.ClusterAdmin
	client sarama.Client
}

func admin(a line.Arguments) error {
	client, err := sarama.NewClient(a.Brokers(), config(a))
	if err != nil {
		return err
	}
	k, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		return err
	}
	defer k.Close()
	return line.Admin(a, administrator{k, client})
}

func (k administrator) Create(topic string, partitions int32, retention string) error {
	detail := &sarama.TopicDetail{
		NumPartitions: partitions, ReplicationFactor: 1, ConfigEntries: map[string]*string{"retention.ms": &retention},
	}
	return k.CreateTopic(topic, detail, false)
}

func (k administrator) Grow(topic string, partitions int32) error {
	return k.CreatePartitions(topic, partitions, nil, false)
}

func (k administrator) Alter(topic, retention string) error {
	entries := map[string]sarama.IncrementalAlterConfigsEntry{
		"retention.ms": {Operation: sarama.IncrementalAlterConfigsOperationSet, Value: &retention},
	}
	return k.IncrementalAlterConfig(sarama.TopicResource, topic, entries, false)
}

func (k administrator) Describe(topic string) (int, string, error) {
	topics, err := k.DescribeTopics([]string{topic})
	if err != nil {
		return 0, "", err
	}
	resource := &sarama.ConfigResource{Type: sarama.TopicResource, Name: topic, ConfigNames: []string{"retention.ms"}}
	found, err := k.DescribeConfigs([]*sarama.ConfigResource{resource}, sarama.DescribeConfigsOptions{})
	if err != nil {
		return 0, "", err
	}
	if len(found) != 1 || len(found[0].Configs) != 1 {
		return 0, "", fmt.Errorf("asked for one config: %v", found)
	}
	return len(topics[0].Partitions), found[0].Configs[0].Value, nil
}

func (k administrator) Groups() ([]string, error) {
	groups, err := k.ListConsumerGroups()
	return slices.Collect(maps.Keys(groups)), err
}

func (k administrator) Cut(topic string, before int64) error {
	return k.DeleteRecords(topic, map[int32]int64{0: before})
}

func (k administrator) First(topic string) (int64, error) {
	return k.client.GetOffset(topic, 0, sarama.OffsetOldest)
}

func (k administrator) Delete(topic string) error { return k.DeleteTopic(topic) }

func (k administrator) Topics() ([]string, error) {
	topics, err := k.ListTopics()
	return slices.Collect(maps.Keys(topics)), err
}
