package revocation

import (
	"bytes"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func someRevocation() raftfsm.Revocation {
	return raftfsm.Revocation{
		ID: "rv-1", Kind: raftfsm.RevokeToken, Subject: theToken, Reason: "lost laptop", By: "token spa-1 (owner)", Origin: "a", OriginIndex: 7,
	}
}

func TestSignedRevocationIsVerified(t *testing.T) {
	w := newWorld(t)
	a, b := w.nodes["a"], w.nodes["b"]
	e, err := Sign(someRevocation(), 1000, a.key, a.chain)
	if err != nil {
		t.Fatal(err)
	}
	wire, err := e.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := Decode(wire)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, e) {
		t.Errorf("got %+v back, want %+v", got, e)
	}
	if err := got.Verify(b.verify); err != nil {
		t.Error(err)
	}
	if len(wire) > 2000 {
		t.Errorf("an event of an ordinary voter has %d bytes, want at most 2000", len(wire))
	}
}

func TestRevocationSignedByAKnownVoterIsAcceptedAfterItsCertificateExpires(t *testing.T) {
	inBubble(t, func(w *world) {
		e := w.nodes["a"].sign(raftfsm.RevokeToken, theToken)
		time.Sleep(25 * time.Hour)
		if err := w.nodes["b"].sender.Receive(e, w.nodes["b"].verify); err != nil {
			t.Error(err)
		}
	})
}

func TestForgedRevocationsAreRefused(t *testing.T) {
	w := newWorld(t)
	a, c, edge := w.nodes["a"], w.nodes["c"], w.nodes["e"]
	genuine := a.sign(raftfsm.RevokeToken, theToken)
	w.must(&raftfsm.RemoveNode{Time: 9, ID: "c"})
	foreign, err := crypto.NewAuthority("c2", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	foreignKey, foreignChain := newIdentity(t, foreign, "c2", crypto.RoleVoter, "a")
	unknownKey, unknownChain := newIdentity(t, w.ca, theCluster, crypto.RoleVoter, "z")

	sign := func(r raftfsm.Revocation, key *crypto.NodeKey, chain [][]byte) Event {
		e := Event{Revocation: r, Time: 1000, Chain: chain}
		id := crypto.Identity{}
		if certs, err := e.parseChain(); err == nil {
			if id, err = crypto.IdentityOf(certs[0]); err != nil {
				t.Fatal(err)
			}
		}
		data, err := e.signedBytes(id.Cluster)
		if err != nil {
			t.Fatal(err)
		}
		e.Signature, err = key.Sign(signatureContext, data)
		if err != nil {
			t.Fatal(err)
		}
		return e
	}
	from := func(node string) raftfsm.Revocation {
		r := someRevocation()
		r.Origin = node
		return r
	}
	altered := func(change func(*Event)) Event {
		e := genuine
		e.Signature = bytes.Clone(genuine.Signature)
		change(&e)
		return e
	}
	otherContext := altered(func(e *Event) {
		data, err := e.signedBytes(theCluster)
		if err != nil {
			t.Fatal(err)
		}
		e.Signature, err = a.key.Sign("sallyport join v1", data)
		if err != nil {
			t.Fatal(err)
		}
	})

	tests := map[string]Event{
		"an edge's key":                   sign(from("e"), edge.key, edge.chain),
		"an edge in the name of a voter":  sign(from("a"), edge.key, edge.chain),
		"an edge's key, a voter's chain":  sign(from("a"), edge.key, a.chain),
		"a removed voter":                 sign(from("c"), c.key, c.chain),
		"another voter's name":            sign(from("b"), a.key, a.chain),
		"a voter that is on no record":    sign(from("z"), unknownKey, unknownChain),
		"another cluster":                 sign(from("a"), foreignKey, foreignChain),
		"a certificate that is none":      sign(from("a"), a.key, [][]byte{[]byte("no certificate")}),
		"a second certificate that is no": sign(from("a"), a.key, [][]byte{a.chain[0], []byte("no certificate")}),
		"another id":                      altered(func(e *Event) { e.Revocation.ID += "x" }),
		"another kind":                    altered(func(e *Event) { e.Revocation.Kind = raftfsm.RevokeAgent }),
		"another subject":                 altered(func(e *Event) { e.Revocation.Subject = "token-2" }),
		"another reason":                  altered(func(e *Event) { e.Revocation.Reason = "none" }),
		"another author":                  altered(func(e *Event) { e.Revocation.By = "somebody" }),
		"another index":                   altered(func(e *Event) { e.Revocation.OriginIndex++ }),
		"another time":                    altered(func(e *Event) { e.Time++ }),
		"another signature":               altered(func(e *Event) { e.Signature[len(e.Signature)-1] ^= 1 }),
		"a signature for something else":  otherContext,
	}
	for name, e := range tests {
		t.Run(name, func(t *testing.T) {
			b := w.nodes["b"]
			if err := b.sender.Receive(e, b.verify); !errors.Is(err, ErrForged) {
				t.Errorf("got %v, want ErrForged", err)
			}
			if len(b.pending.List()) != 0 {
				t.Error("the forged event was stored as pending")
			}
		})
	}
	if err := w.nodes["b"].sender.Receive(genuine, w.nodes["b"].verify); err != nil {
		t.Errorf("the genuine event was refused: %v", err)
	}
}

func TestSignRefusesInvalidRevocationsAndSigners(t *testing.T) {
	w := newWorld(t)
	a, b, edge := w.nodes["a"], w.nodes["b"], w.nodes["e"]
	tests := map[string]struct {
		change func(*raftfsm.Revocation)
		signer *member
		key    *crypto.NodeKey
		chain  [][]byte
		want   string
	}{
		"an edge":             {func(r *raftfsm.Revocation) { r.Origin = "e" }, edge, edge.key, edge.chain, "not a voter"},
		"another origin":      {func(r *raftfsm.Revocation) { r.Origin = "b" }, a, a.key, a.chain, "origin"},
		"another's chain":     {func(*raftfsm.Revocation) {}, a, b.key, a.chain, "another key"},
		"no chain":            {func(*raftfsm.Revocation) {}, a, a.key, nil, "0 certificates"},
		"an empty id":         {func(r *raftfsm.Revocation) { r.ID = "" }, a, a.key, a.chain, "revocation id"},
		"an id with a path":   {func(r *raftfsm.Revocation) { r.ID = "../x" }, a, a.key, a.chain, "revocation id"},
		"an id in upper case": {func(r *raftfsm.Revocation) { r.ID = "RV" }, a, a.key, a.chain, "revocation id"},
		"a long id":           {func(r *raftfsm.Revocation) { r.ID = strings.Repeat("a", maxID+1) }, a, a.key, a.chain, "revocation id"},
		"an unknown kind":     {func(r *raftfsm.Revocation) { r.Kind = "planet" }, a, a.key, a.chain, "planet"},
		"no subject":          {func(r *raftfsm.Revocation) { r.Subject = "" }, a, a.key, a.chain, "subject"},
		"a long subject":      {func(r *raftfsm.Revocation) { r.Subject = strings.Repeat("a", maxSubject+1) }, a, a.key, a.chain, "subject"},
		"a reason in latin 1": {func(r *raftfsm.Revocation) { r.Reason = "\xe4" }, a, a.key, a.chain, "reason"},
		"no origin index":     {func(r *raftfsm.Revocation) { r.OriginIndex = 0 }, a, a.key, a.chain, "log index is missing"},
		"a commit's index":    {func(r *raftfsm.Revocation) { r.CreateIndex = 3 }, a, a.key, a.chain, "only the commit"},
		"superseded":          {func(r *raftfsm.Revocation) { r.Superseded = true }, a, a.key, a.chain, "only the commit"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			r := someRevocation()
			test.change(&r)
			if _, err := Sign(r, 1000, test.key, test.chain); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("got %v, want an error with %q", err, test.want)
			}
		})
	}
	if _, err := Sign(someRevocation(), 0, a.key, a.chain); err == nil {
		t.Error("Sign accepted an event without a time")
	}
}

// The encoding over which a revocation is signed must never change, or old and new nodes would reject each other's
// signatures during an upgrade.
func TestSignedEncodingOfARevocationIsStableAcrossVersions(t *testing.T) {
	data, err := Event{Revocation: someRevocation(), Time: 1000}.signedBytes("c1")
	if err != nil {
		t.Fatal(err)
	}
	const want = "a301626331" + "02" + "a8" + "01a0" + "026472762d31" + "0365746f6b656e" + "0467746f6b656e2d31" +
		"056b6c6f7374206c6170746f70" +
		"0673746f6b656e207370612d3120286f776e657229" + "076161" + "0807" + "031903e8"
	if got := hex.EncodeToString(data); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestDecodeRefusesMalformedOrOversizedRevocationEvents(t *testing.T) {
	good := fakeEvent(1)
	wire, err := good.Encode()
	if err != nil {
		t.Fatal(err)
	}
	enc := func(v any) []byte {
		data, err := cbor.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	long := good
	long.Chain = [][]byte{bytes.Repeat([]byte{1}, maxCertificate+1)}
	many := good
	many.Chain = make([][]byte, maxChain+1)
	for i := range many.Chain {
		many.Chain[i] = []byte{1}
	}
	big := good
	for range maxChain - 1 {
		big.Chain = append(big.Chain, bytes.Repeat([]byte{1}, maxCertificate))
	}
	unsigned := good
	unsigned.Signature = nil
	tests := map[string][]byte{
		"nothing":                   nil,
		"cut off":                   wire[:len(wire)-1],
		"something after":           append(bytes.Clone(wire), 0),
		"too much":                  make([]byte, MaxEventBytes+1),
		"another type":              enc("text"),
		"an unknown field":          enc(map[int]any{1: good.Revocation, 2: good.Time, 3: good.Chain, 4: good.Signature, 5: 1}),
		"fields in another order":   append([]byte{0xa4, 0x02, 0x01}, wire[1:]...),
		"a number that is too long": bytes.Replace(wire, []byte{0x02, 0x02, 0x03}, []byte{0x02, 0x18, 0x02, 0x03}, 1),
		"a long certificate":        enc(long),
		"many certificates":         enc(many),
		"too long as a whole":       enc(big),
		"no signature":              enc(unsigned),
	}
	for name, data := range tests {
		t.Run(name, func(t *testing.T) {
			if bytes.Equal(data, wire) {
				t.Fatal("test setup: the edit did not change the encoded event")
			}
			if e, err := Decode(data); err == nil {
				t.Errorf("Decode = %+v, want an error", e)
			}
		})
	}
}

func FuzzDecode(f *testing.F) {
	wire, err := fakeEvent(1).Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(wire)
	f.Add([]byte{0xa0})
	w := newWorld(f)
	if wire, err = w.nodes["a"].sign(raftfsm.RevokeAgent, theAgent).Encode(); err != nil {
		f.Fatal(err)
	}
	f.Add(wire)
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := Decode(data)
		if err != nil {
			return
		}
		again, err := e.Encode()
		if err != nil || !bytes.Equal(again, data) {
			t.Errorf("encoding the decoded event = %x, %v, want %x", again, err, data)
		}
		if err := e.Verify(func([]*x509.Certificate) (string, error) { return e.Revocation.Origin, nil }); err == nil &&
			!bytes.Contains(data, e.Signature) {
			t.Error("an event without a signature was verified")
		}
	})
}
