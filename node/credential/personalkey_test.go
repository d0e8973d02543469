package credential

import (
	"errors"
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRejectionMarksOnlyTheKeyThatWasSent(t *testing.T) {
	f := newFixture(t)
	u := f.putGuarded(raftfsm.Upstream{
		Name: "crm", URL: "https://crm.example/mcp", Grant: raftfsm.GrantStatic, EachUser: true, Headers: []string{"x-key"},
	}, "gateway")
	enter := func(key string) Credential {
		if err := f.Enter(t.Context(), ann, "crm", crypto.SecretString(key)); err != nil {
			t.Fatal(err)
		}
		c, err := f.Credential(t.Context(), u, ann)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	old, current := enter("old"), enter("current")
	if f.RecordRejection(t.Context(), u, ann, old); !f.IsConnected(u, ann) {
		t.Error("the late rejection of a replaced key has marked the new one")
	}
	if f.RecordRejection(t.Context(), u, ann, current); f.IsConnected(u, ann) {
		t.Error("the user counts as connected with a rejected key")
	}
	stored, _ := f.rejections.find(u, ann)
	if <-f.rejections.send(u, ann, stored, false); !f.IsConnected(u, ann) {
		t.Error("the key stays rejected after the server has accepted it")
	}
	if f.RecordRejection(t.Context(), u, ann, current); f.IsConnected(u, ann) {
		t.Error("a rejection right after an acceptance was not recorded")
	}
	if enter("new"); !f.IsConnected(u, ann) {
		t.Error("a new key has inherited the rejection")
	}
}

func TestSeveralPersonalKeysAreSentTogetherWithFixedHeaders(t *testing.T) {
	f := newFixture(t)
	record := raftfsm.Upstream{
		Name: "crm", URL: "https://crm.example/mcp", Grant: raftfsm.GrantStatic, EachUser: true, Headers: []string{"x-key", "authorization"},
	}
	u, key := f.putGuarded(record, "gateway"), crypto.SecretString
	if err := f.Enter(t.Context(), ann, "crm", key("one"), key(" ")); !errors.Is(err, ErrValue) {
		t.Errorf("Enter with an empty key = %v, want ErrValue", err)
	}
	if err := f.Enter(t.Context(), ann, "crm", key("one"), key("two")); err != nil {
		t.Fatal(err)
	}
	c, err := f.Credential(t.Context(), u, ann)
	const want = "[{Cf-Access-Client-Secret gate} {Authorization Bearer two} {X-Key one}]"
	if got := fmt.Sprint(c.Authorization().Header); got != want || len(c.Secrets()) != 3 || c.ID != "crm:user/"+ann {
		t.Errorf("%s has the headers %s and %d secrets (err %v), want %s as secrets", c.ID, got, len(c.Secrets()), err, want)
	}
	record.Headers = append(record.Headers, "x-more")
	if _, err := f.Credential(t.Context(), f.putGuarded(record, "gateway"), ann); !errors.Is(err, ErrConnect) {
		t.Errorf("Credential after a header was added = %v, want ErrConnect", err)
	}
}
