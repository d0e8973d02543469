package raftfsm

import (
	"bytes"
	"testing"
)

// sealQuery returns the command that moves the query ?key=VALUE out of an upstream's URL and into an encrypted credential. The parameter
// index is the Raft log index of the upstream's record, as the command's author read it.
func sealQuery(upstream string, index uint64, url, value string) *SealQuery {
	return &SealQuery{
		Time: 80, Upstream: upstream, Index: index, URL: url, Query: "key=" + Hidden, Credential: *urlCredential(upstream, value),
	}
}

func urlCredential(upstream, value string) *Credential {
	return &Credential{
		ID: CredentialID(upstream, SubjectURL), Upstream: upstream, Subject: SubjectURL, Grant: GrantStatic,
		State: CredentialActive, Generation: 1,
		Sealed: regional(value), Parts: true,
	}
}

func TestDisplayedUpstreamURLHidesQueryValues(t *testing.T) {
	for _, c := range []struct {
		upstream Upstream
		want     string
	}{
		{Upstream{URL: "https://a.example/mcp"}, "https://a.example/mcp"},
		{Upstream{URL: "https://a.example/mcp?"}, "https://a.example/mcp?"},
		{Upstream{URL: "https://a.example/mcp?key=k&x=&b=1=2"}, "https://a.example/mcp?key=[hidden]&[hidden]&b=[hidden]"},
		{Upstream{URL: "https://a.example/mcp?a2V5&a2V5cw=="}, "https://a.example/mcp?[hidden]&[hidden]"},
		{Upstream{URL: "https://a.example/mcp", Query: "key=[hidden]"}, "https://a.example/mcp?key=[hidden]"},
	} {
		if got := c.upstream.Address(); got != c.want {
			t.Errorf("%+v is shown as %s, want %s", c.upstream, got, c.want)
		}
	}
}

func TestOriginNormalizesHostAndPort(t *testing.T) {
	for url, want := range map[string]string{
		"https://A.example/mcp?key=k": "https://a.example:443",
		"https://a.example:443":       "https://a.example:443",
		"http://a.example/":           "http://a.example:80",
		"http://[::1]:8080/mcp":       "http://[::1]:8080",
	} {
		if got := Origin(url); got != want {
			t.Errorf("%s has the origin %s, want %s", url, got, want)
		}
	}
}

// The query of an upstream's URL may contain an API key. Encrypting the query must leave no cleartext copy in the state, and must not
// disconnect users' accounts, although the stored URL changes.
func TestSealQueryEncryptsTheURLQueryAndKeepsCredentials(t *testing.T) {
	const clear = "https://ledger.example/mcp?key=canary"
	r := signedIn(t)
	put := ledger()
	put.Upstream.URL = clear
	r.must(put)
	index := r.next
	flow := connectInNewFlow("connect", ann, 1, "first")
	flow[0].(*PutFlow).Flow.Resource = clear
	r.must(flow...)
	r.must(&PutTools{Upstream: "ledger", Tools: []Tool{{Name: "query", Digest: make([]byte, 32)}}})
	users := CredentialID("ledger", UserSubject(ann))
	before, _ := r.Read().Credential(users)
	if before.Resource != clear {
		t.Fatalf("test setup: the user's credential has the resource %q, want the URL with its query", before.Resource)
	}

	r.refuses(ErrNotFound, sealQuery("none", index, "https://ledger.example/mcp", "sealed"))
	r.refuses(ErrConflict, sealQuery("ledger", index-1, "https://ledger.example/mcp", "sealed"))
	r.refuses(ErrInvalid, sealQuery("ledger", index, "https://other.example/mcp", "sealed"))
	r.must(sealQuery("ledger", index, "https://ledger.example/mcp", "sealed"))
	r.refuses(ErrConflict, sealQuery("ledger", index, "https://ledger.example/mcp", "sealed"))

	v := r.Read()
	u, _ := v.Upstream("ledger")
	if u.URL != "https://ledger.example/mcp" || u.Query != "key=[hidden]" || u.ModifyIndex != index {
		t.Errorf("the upstream is %+v, want its query hidden and its ModifyIndex unchanged", u)
	}
	if c, ok := v.Credential("ledger:url"); !ok || string(c.Sealed["eu"]) != "sealed" || c.State != CredentialActive {
		t.Errorf("the query's credential = %+v, %v, want it active and sealed", c, ok)
	}
	if c, _ := v.Credential(users); c.State != CredentialActive || c.Generation != before.Generation {
		t.Errorf("the user's credential = %+v, want it unchanged", c)
	}
	if n := count(v.Tools("ledger")); n != 1 {
		t.Errorf("%d tools are known, want 1", n)
	}
	if bytes.Contains(contents(t, v), []byte("canary")) {
		t.Error("the state still contains the query in clear")
	}
}

func TestEncryptedURLQueryIsReplacedKeptOrDroppedWhenTheUpstreamIsEdited(t *testing.T) {
	r := connected(t)
	put := func(query *Credential, change func(*PutUpstream)) *PutUpstream {
		c := ledger()
		c.Upstream.Query, c.Query = "key=[hidden]", query
		change(c)
		return c
	}
	as := func(*PutUpstream) {}
	state := func(subject string) CredentialState {
		c, _ := r.Read().Credential(CredentialID("ledger", subject))
		return c.State
	}
	r.must(put(urlCredential("ledger", "one"), as))
	// A new URL query needs a new version number (generation). This command reuses the stored number, so it is refused.
	r.refuses(ErrConflict, put(urlCredential("ledger", "two"), as))
	r.refuses(ErrInvalid, put(urlCredential("crm", "two"), as))
	r.must(put(nil, func(c *PutUpstream) { c.Upstream.UserData = true }))
	if got := state(SubjectURL); got != CredentialActive {
		t.Errorf("the credential of an unchanged query is %s, want active", got)
	}
	if got := state(UserSubject(ann)); got != CredentialActive {
		t.Errorf("the user's credential is %s although the upstream's host is the same, want active", got)
	}
	r.must(put(nil, func(c *PutUpstream) { c.Rebind = true }))
	if got := state(UserSubject(ann)); got != CredentialEmpty {
		t.Errorf("the user's credential is %s after the CA changed, want empty", got)
	}
	r.must(put(nil, func(c *PutUpstream) { c.Upstream.Query = "" }))
	if got := state(SubjectURL); got != CredentialEmpty {
		t.Errorf("the credential of a removed query is %s, want empty", got)
	}
}
