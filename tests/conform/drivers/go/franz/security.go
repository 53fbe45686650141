package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"lipno/drivers/line"
)

// The library leaves it to its user to get tokens. This gets one for each login.
func tokens(s line.Security) sasl.Mechanism {
	return oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		form := url.Values{"grant_type": {"client_credentials"}, "client_id": {s.User}, "client_secret": {s.Password}}
		answer, err := http.PostForm(s.TokenURL, form)
		if err != nil {
			return oauth.Auth{}, err
		}
		defer answer.Body.Close()

		var granted struct {
			Token string `json:"access_token"`
		}
		err = json.NewDecoder(answer.Body).Decode(&granted)
		return oauth.Auth{Token: granted.Token}, err
	})
}

func mechanisms(s line.Security) kgo.Opt {
	return kgo.SASL(map[string][]sasl.Mechanism{
		"OAUTHBEARER":   {tokens(s)},
		"PLAIN":         {plain.Auth{User: s.User, Pass: s.Password}.AsMechanism()},
		"SCRAM-SHA-256": {scram.Auth{User: s.User, Pass: s.Password}.AsSha256Mechanism()},
		"SCRAM-SHA-512": {scram.Auth{User: s.User, Pass: s.Password}.AsSha512Mechanism()},
	}[s.Mechanism]...)
}

func acls(a line.Arguments) error {
	cl, err := client(a)
	if err != nil {
		return err
	}
	defer cl.Close()
	k := kadm.NewClient(cl)
	wanted := kadm.NewACLs().Topics(a.Topic).ResourcePatternType(kadm.ACLPatternPrefixed)
	if _, err := k.CreateACLs(ctx, wanted.Allow("User:alice").Operations(kadm.OpWrite)); err != nil {
		return err
	}
	of := func(principal ...string) *kadm.ACLBuilder {
		all := kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Operations()
		return all.Allow(principal...).AllowHosts().Deny(principal...).DenyHosts()
	}
	listed, err := k.DescribeACLs(ctx, of())
	if err != nil {
		return err
	}
	for _, result := range listed {
		for _, r := range result.Described {
			line.ACL("listed", int(r.Type), r.Name, int(r.Pattern), r.Principal, r.Host, int(r.Operation), int(r.Permission))
		}
	}
	deleted, err := k.DeleteACLs(ctx, of("User:bob"))
	for _, result := range deleted {
		for _, r := range result.Deleted {
			line.ACL("deleted", int(r.Type), r.Name, int(r.Pattern), r.Principal, r.Host, int(r.Operation), int(r.Permission))
		}
	}
	return err
}
