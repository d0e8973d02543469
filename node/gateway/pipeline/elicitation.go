package pipeline

import "time"

// LinkTimeout is how long a client waits to hear that its user has connected an account, if the user neither does so nor declines.
const LinkTimeout = 10 * time.Minute

// Awaited is the event for which a client waits after it has shown its user a link. Every node can recognize that event in the
// replicated state or in its Declines, so it does not matter which node serves the page. Either Approval or Credential is set.
type Awaited struct {
	// Approval is the id of a request for approval. The wait is over when that request is no longer pending.
	Approval string `json:"a,omitempty"`
	// Credential is the id of an account or a sign-in. The wait is over when the user has connected it with at least Generation.
	Credential string `json:"c,omitempty"`
	Generation uint64 `json:"g,omitempty"`
	// User is set if the link leads to a sign-in, which may store no credential. The wait is also over when their GrantIndex exceeds Index.
	User  string `json:"u,omitempty"`
	Index uint64 `json:"i,omitempty"`
	// Deadline is when the wait is over in any case, in Unix milliseconds.
	Deadline int64 `json:"d"`
}

// DeclinableSince returns the time from which a decline concerns the link to a Credential. It is somewhat before the link was made,
// because that may have happened at a node with another clock.
func (a Awaited) DeclinableSince() time.Time {
	const clockSkew = 10 * time.Second
	return time.UnixMilli(a.Deadline).Add(-LinkTimeout - clockSkew)
}

// elicitationKind ends in the number of the format. A version that does not know the format cannot open the id, and ignores it.
const elicitationKind = "elicitation-1"

// SealElicitation returns the elicitationId for a link. The id opens only for the request's caller, in the same session.
func (s Sealer) SealElicitation(req *Request, awaited Awaited) (string, error) {
	return seal(s, req.Identity(AllUpstreams()), elicitationKind, req.Client.SessionName, awaited, false)
}

// OpenElicitation decrypts an id from SealElicitation.
func (s Sealer) OpenElicitation(req *Request, id string) (Awaited, error) {
	return open[Awaited](s, req.Identity(AllUpstreams()), elicitationKind, req.Client.SessionName, id)
}
