package line

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
)

// Security says whom a client trusts and how it logs in. Its zero value is plain text.
type Security struct {
	TLS                                 *tls.Config
	Mechanism, User, Password, TokenURL string
}

// UnmarshalJSON also reads the files that the argument names.
func (s *Security) UnmarshalJSON(text []byte) error {
	var given struct {
		CA, Certificate, Mechanism, User, Password string
		TokenURL                                   string `json:"token_url"`
	}
	if err := json.Unmarshal(text, &given); err != nil {
		return err
	}
	*s = Security{&tls.Config{RootCAs: x509.NewCertPool()}, given.Mechanism, given.User, given.Password, given.TokenURL}
	pem, err := os.ReadFile(given.CA)
	if err != nil {
		return err
	}
	if !s.TLS.RootCAs.AppendCertsFromPEM(pem) {
		return fmt.Errorf("%s has no certificate", given.CA)
	}
	if given.Certificate == "" {
		return nil
	}
	pair, err := tls.LoadX509KeyPair(given.Certificate, given.Certificate)
	s.TLS.Certificates = []tls.Certificate{pair}
	return err
}

// ACL tells of one, with the numbers of the wire.
func ACL(event string, kind int, name string, pattern int, principal, host string, operation, permission int) {
	Event(event, map[string]any{"acl": []any{kind, name, pattern, principal, host, operation, permission}})
}
