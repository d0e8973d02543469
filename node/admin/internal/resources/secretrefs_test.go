package resources

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOnlyKeysThatAnOperatorEntersAreInline(t *testing.T) {
	names := []string{"key"}
	for field, u := range map[string]raftfsm.Upstream{
		"header":      {Grant: raftfsm.GrantStatic, Header: "key"},
		"headers/Key": {Grant: raftfsm.GrantStatic, EachUser: true, Header: "Authorization", Headers: []string{"Own"}, FixedHeaders: names},
		"query/key":   {Grant: raftfsm.GrantStatic, Parameters: names},
		"path/key":    {Grant: raftfsm.GrantStatic, PathKeys: names},
	} {
		u.ClientCert = []byte("its private key is a secret, but is not sent")
		if !hasInlineKey(&u) {
			t.Errorf("%s without a Vault reference: got no inline key, want one", field)
		}
		u.SecretRefs = []raftfsm.SecretRef{{Field: field}}
		if hasInlineKey(&u) {
			t.Errorf("%s with a Vault reference: got an inline key, want none", field)
		}
	}
}
