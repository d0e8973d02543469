package pipeline

import (
	"crypto/sha256"
	"encoding/base64"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A client's id consists of two digests of tagBytes each, in base64: one of its agent and user, and one of its name.
const (
	tagBytes     = 9
	clientIDSize = 2 * tagBytes * 4 / 3
)

// The times for which a client's session at an upstream outlasts its last use.
const (
	// scriptIdleTimeout is short, and a script is not told of this expiry. A nightly job would otherwise fail every second night.
	scriptIdleTimeout = 10 * time.Minute
	clientIdleTimeout = 2 * time.Hour
)

// AppendTag appends a short digest of a text to an id.
func AppendTag(id, text []byte) []byte {
	digest := sha256.Sum256(text)
	return base64.RawURLEncoding.AppendEncode(id, digest[:tagBytes])
}

func appendTagOfPair(id []byte, first, second string) []byte {
	text := append(make([]byte, 0, 128), first...)
	text = append(text, 0)
	return AppendTag(id, append(text, second...))
}

// CallerTag returns the start of the ids of a caller's clients. By it the leader knows whose record a node writes.
func CallerTag(agent, user string) string { return string(appendTagOfPair(nil, agent, user)) }

// ClientIDFor returns the Client.ID that the request's caller has in the session with the given name.
func (r *Request) ClientIDFor(sessionName string) string { return r.clientID("session", sessionName) }

func (r *Request) clientID(kind, name string) string {
	id := appendTagOfPair(make([]byte, 0, clientIDSize), r.Caller.Agent.Name, r.Caller.UserID())
	return string(appendTagOfPair(id, kind, name))
}

// ClientIDOf returns the id of the client that a raftfsm.ServerSession belongs to.
func ClientIDOf(recordID string) string { return recordID[:min(len(recordID), clientIDSize)] }

// IdentifyClient sets Client.ID, Client.Home and Client.IsScript, once the request's era and session are known.
func (r *Request) IdentifyClient(view raftfsm.View) {
	switch {
	case r.Client.SessionName != "":
		r.Client.ID = r.ClientIDFor(r.Client.SessionName)
		if r.Session != nil {
			r.Client.Home = r.Session.Home
		}
	case r.Client.Era == "modern" && view.Has(raftfsm.FeatureSessionsFollowClients):
		r.Client.ID = r.clientID("origin", r.Caller.Origin(view))
		r.Client.IsScript = !r.Caller.HasSignIn(view) && !r.Caller.Agent.RefusalsAsResults
	}
}

// SessionIdleTimeout returns how long the client's session at an upstream outlasts its last use.
func (c *Client) SessionIdleTimeout() time.Duration {
	if c.ID == "" || c.IsScript {
		return scriptIdleTimeout
	}
	return clientIdleTimeout
}
