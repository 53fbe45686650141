package main

import (
	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
	"lipno/drivers/line"
)

// sarama leaves SCRAM to another library.
type conversation struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (c *conversation) Begin(user, password, authzID string) error {
	client, err := c.hash.NewClient(user, password, authzID)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}

func secure(c *sarama.Config, s line.Security) {
	c.Net.TLS.Enable, c.Net.TLS.Config = s.TLS != nil, s.TLS
	c.Net.SASL.Enable, c.Net.SASL.Mechanism = s.Mechanism != "", sarama.SASLMechanism(s.Mechanism)
	c.Net.SASL.User, c.Net.SASL.Password = s.User, s.Password
	hashes := map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}
	c.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{hash: hashes[s.Mechanism]} }
}

func tell(event string, r sarama.Resource, a sarama.Acl) {
	line.ACL(event, int(r.ResourceType), r.ResourceName, int(r.ResourcePatternType),
		a.Principal, a.Host, int(a.Operation), int(a.PermissionType))
}

func acls(a line.Arguments) error {
	k, err := sarama.NewClusterAdmin(a.Brokers(), config(a))
	if err != nil {
		return err
	}
	defer k.Close()
	topics := sarama.Resource{
		ResourceType: sarama.AclResourceTopic, ResourceName: a.Topic, ResourcePatternType: sarama.AclPatternPrefixed,
	}
	write := sarama.Acl{
		Principal: "User:alice", Host: "*", Operation: sarama.AclOperationWrite, PermissionType: sarama.AclPermissionAllow,
	}
	if err := k.CreateACLs([]*sarama.ResourceAcls{{Resource: topics, Acls: []*sarama.Acl{&write}}}); err != nil {
		return err
	}
	filter := sarama.AclFilter{
		ResourceType: sarama.AclResourceAny, ResourcePatternTypeFilter: sarama.AclPatternAny,
		Operation: sarama.AclOperationAny, PermissionType: sarama.AclPermissionAny,
	}
	listed, err := k.ListAcls(filter)
	if err != nil {
		return err
	}
	for _, r := range listed {
		for _, acl := range r.Acls {
			tell("listed", r.Resource, *acl)
		}
	}
	filter.Principal = new("User:bob")
	deleted, err := k.DeleteACL(filter, false)
	for _, r := range deleted {
		tell("deleted", r.Resource, r.Acl)
	}
	return err
}
