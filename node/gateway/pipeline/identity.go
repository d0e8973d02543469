package pipeline

import (
	"crypto/sha256"
	"maps"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/credential/presented"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Identity holds everything that distinguishes one caller's requests to an upstream from another's. The keys of caches and session pools,
// and the bindings of encrypted values, are all derived from it.
//
// Each of those names the parts that it ignores (see Without), not those that it uses. A field added later therefore keeps callers apart
// everywhere by default. No field holds caller-chosen text of unbounded length, so keys have a bounded size.
type Identity struct {
	Caller string // the agent, with its user or workload
	Party  string // the agent and its user, whose share of a pool the caller uses
	// CallerIndex is the Raft log index at which the agent was created, or the agent or user was last revoked. It keeps a new agent with an
	// old name from inheriting sessions or cached data.
	CallerIndex   uint64
	Token         string
	ClientSession string
	ClientID      string // for a workload's request without one, its run or pod

	Upstream UpstreamID
	// UpstreamIndex is the log index of the upstream's last edit.
	UpstreamIndex uint64

	// Account is the user whose credential the upstream sees, or the Caller if it receives identity assertions. It is empty if all callers
	// look the same.
	Account string
	// Bearer is the digest of the caller's token if the upstream's credential is obtained by exchanging that token. Another token of the
	// same account may be refused, or be worth less.
	Bearer [sha256.Size]byte
	// Generation counts the credential's refreshes and replacements. Only permit.Permit.Identity sets it, because the credential is not known
	// earlier. A key that ignores it needs a raftfsm.AccountMark beside its value.
	Generation uint64

	Headers [sha256.Size]byte // digest of the forwarded headers
	// Capabilities holds the client's capabilities, normalized to those that the gateway tells upstreams about. Declared is a hash of the
	// client's original declaration.
	Capabilities string
	Declared     [sha256.Size]byte
}

// UpstreamID identifies the server behind an upstream. It stays the same when the upstream is edited, unless its URL changes.
type UpstreamID struct {
	Name, URL   string
	CreateIndex uint64
}

// Part selects fields of an Identity.
type Part uint

// The parts of an Identity that a cache key may ignore. The upstream cannot be ignored.
const (
	PartCaller Part = 1 << iota
	PartToken
	PartClientSession // ClientSession and ClientID
	PartUpstreamIndex
	PartCredential // Account
	PartBearer
	PartGeneration
	PartHeaders
	PartCapabilities
	PartDeclared
)

// Identity returns the identity of the request at an upstream.
func (r *Request) Identity(u *raftfsm.Upstream) Identity {
	visible := r.VisibleCaller(u)
	client := r.Client.ID
	if w := r.Caller.DistinctWorkload(); w != nil && client == "" {
		client = w.RunKey()
	}
	caller := r.Caller.Principal()
	party := caller
	if r.Caller.Workload != nil {
		party = r.Caller.Party()
	}
	return Identity{
		Caller: caller, Party: party, CallerIndex: r.CallerIndex(),
		Token: r.Caller.Token, ClientSession: r.Client.SessionName, ClientID: client,
		Upstream: UpstreamOf(u), UpstreamIndex: u.ModifyIndex,
		Account: visible.Account, Bearer: visible.Bearer, Headers: visible.Headers,
		Capabilities: string(r.Capabilities()), Declared: sha256.Sum256(r.Client.Capabilities.text),
	}
}

// CallerIndex returns Identity.CallerIndex.
func (r *Request) CallerIndex() uint64 {
	index := max(r.Caller.Agent.CreateIndex, r.Caller.Agent.RevokedIndex)
	if user := r.Caller.User; user != nil {
		return max(index, user.RevokedIndex)
	}
	return index
}

// VisibleCaller is what an upstream can tell about the caller, and so may list other tools for.
type VisibleCaller struct {
	Account string
	Bearer  [sha256.Size]byte // see Identity.Bearer
	Headers [sha256.Size]byte
}

// VisibleCaller returns the request's VisibleCaller at an upstream.
func (r *Request) VisibleCaller(u *raftfsm.Upstream) VisibleCaller {
	a := VisibleCaller{Headers: digestHeaders(r.ForwardedHeaders(u))}
	if u.Assertion.Enabled {
		a.Account = r.Caller.Principal()
	} else if u.PerUser() {
		a.Account = r.Caller.UserID()
	}
	if presented.Applies(u, r.Caller) {
		a.Bearer = r.Caller.Presented.Bearer
	}
	return a
}

// DistinguishesCallers reports whether an upstream can tell callers apart. The tools in the replicated state may then be another caller's.
func DistinguishesCallers(u *raftfsm.Upstream) bool {
	return u.DistinguishesCallers()
}

func digestHeaders(headers map[string]string) (digest [sha256.Size]byte) {
	if len(headers) == 0 {
		return digest
	}
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		text.WriteString(name + ":" + headers[name] + "\n")
	}
	return sha256.Sum256([]byte(text.String()))
}

// Without returns the identity with the given parts cleared.
func (id Identity) Without(parts Part) Identity {
	if parts&PartCaller != 0 {
		id.Caller, id.Party, id.CallerIndex = "", "", 0
	}
	if parts&PartToken != 0 {
		id.Token = ""
	}
	if parts&PartClientSession != 0 {
		id.ClientSession, id.ClientID = "", ""
	}
	if parts&PartUpstreamIndex != 0 {
		id.UpstreamIndex = 0
	}
	if parts&PartCredential != 0 {
		id.Account = ""
	}
	if parts&PartBearer != 0 {
		id.Bearer = [sha256.Size]byte{}
	}
	if parts&PartGeneration != 0 {
		id.Generation = 0
	}
	if parts&PartHeaders != 0 {
		id.Headers = [sha256.Size]byte{}
	}
	if parts&PartCapabilities != 0 {
		id.Capabilities = ""
	}
	if parts&PartDeclared != 0 {
		id.Declared = [sha256.Size]byte{}
	}
	return id
}

// Size estimates the memory of the identity, for caches that count their keys.
func (id Identity) Size() int {
	const fixed = 256
	return fixed + len(id.Caller) + len(id.Token) + len(id.ClientSession) + len(id.Upstream.Name) + len(id.Upstream.URL) + len(id.Account) +
		len(id.Capabilities) + len(id.ClientID)
}

// UpstreamOf returns the UpstreamID of an upstream.
func UpstreamOf(u *raftfsm.Upstream) UpstreamID { return UpstreamID{u.Name, u.URL, u.CreateIndex} }

// UpstreamVersion identifies one version of an upstream's configuration. It is the cache key for facts that are the same for every caller.
type UpstreamVersion struct {
	Name  string
	Index uint64
}

// VersionOf returns the current UpstreamVersion of an upstream.
func VersionOf(u *raftfsm.Upstream) UpstreamVersion { return UpstreamVersion{u.Name, u.ModifyIndex} }

// AccountCredentialID returns the id of the stored credential that the caller needs for an upstream: the user's sign-in at their identity
// provider, the user's own account, or the credential that all callers share.
func (r *Request) AccountCredentialID(u *raftfsm.Upstream) string {
	if u.Source() == raftfsm.SourceExchange && r.Caller.User != nil && !presented.Applies(u, r.Caller) {
		return raftfsm.CredentialID(raftfsm.IdentityUpstream(r.Caller.User.IdP), raftfsm.UserSubject(r.Caller.UserID()))
	}
	return u.CredentialFor(r.Caller.UserID())
}
