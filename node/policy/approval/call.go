package approval

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Digest is the SHA-256 hash of a call. Short arguments can be guessed from it, so it is stored only sealed.
type Digest = [sha256.Size]byte

// Call is a tool call, as far as an approval is bound to it. The caller is not part of it, because each node authenticates the caller.
type Call struct {
	Upstream      string `json:"upstream"`
	UpstreamIndex uint64 `json:"upstreamIndex"`
	Credential    string `json:"credential"`
	Tool          string `json:"tool"`
	// Arguments are the arguments that the upstream will get, from Canonical. The approver sees these.
	Arguments string `json:"arguments"`
	// Context is a digest of whatever else must not change, such as forwarded headers and the arguments before their redaction.
	Context []byte `json:"context"`
	// Members are the members of params that MCP does not define, from Canonical, or "". The approver sees these too.
	Members string `json:"members,omitempty"`
	// Forms are digests of the arguments before and after their redaction. A denial holds for every call that shares one of them, so that
	// it outlasts changes to redactions, the upstream and the credential.
	Forms []Digest `json:"forms,omitempty"`
}

// Digest identifies a caller's call. Version 0.2.0 computes the same value for a call without Members.
func (c Call) Digest(caller identity.Caller) Digest {
	c.Forms = nil
	text, _ := json.Marshal(struct { // cannot fail
		Call      Call     `json:"call"`
		Principal string   `json:"principal"`
		Act       []string `json:"act,omitempty"`
	}{c, caller.Principal(), caller.Act})
	return sha256.Sum256(text)
}

// Canonical returns arguments without whitespace and with sorted members, because a model that repeats a call may write it differently.
// Numbers stay as written: converting them would make two large integers equal.
func Canonical(arguments jsontext.Value) (string, error) {
	if arguments == nil {
		return "{}", nil
	}
	canonical := arguments.Clone()
	if err := canonical.Format(jsontext.ReorderRawObjects(true)); err != nil {
		return "", fmt.Errorf("the arguments cannot be shown to an approver: %w", err)
	}
	return string(canonical), nil
}

// WithPlainFloats returns a result of Canonical in which 100.0 and 1e2 are 100. It may round, so it only serves to find a denial.
func WithPlainFloats(arguments string) string {
	plain := jsontext.Value(arguments)
	_ = plain.Format(jsontext.CanonicalizeRawFloats(true)) // Canonical has validated them
	return string(plain)
}

// Details is the part of a request that reveals the call's arguments. It is sealed, so that only voters can read it.
type Details struct {
	Arguments jsontext.Value `json:"arguments"`
	Members   jsontext.Value `json:"members,omitzero"`
	// AskedBy is Approval.Policies with the reasons that checks have given, which may quote the arguments.
	AskedBy []string `json:"askedBy"`
	Digest  Digest   `json:"digest"`
	Forms   []Digest `json:"forms"`
	// After is set if a policy has asked because of an earlier call.
	After *policy.EarlierCall `json:"after,omitzero"`
}

func detailsBinding(id string) crypto.Binding {
	return crypto.Binding{Kind: raftfsm.SecretKind, ID: raftfsm.ApprovalSecret(id), Generation: 1}
}

// Details decrypts the details of a request. It works only on a voter.
func (s *Service) Details(a *raftfsm.Approval) (d Details, err error) {
	stored, ok := s.cfg.Store.Read().Secret(raftfsm.ApprovalSecret(a.ID))
	if !ok {
		return d, fmt.Errorf("the arguments of approval %s: %w", a.ID, raftfsm.ErrNotFound)
	}
	plain, err := s.cfg.Control.Open(stored.Sealed, detailsBinding(a.ID))
	switch {
	case err != nil:
		return d, err
	case !a.HasSealedDigest:
		return Details{Arguments: plain.Expose(), AskedBy: a.Policies, Digest: a.Digest}, nil
	case jsonv2.Unmarshal(plain.Expose(), &d) != nil: // the parser's error could quote an argument
		return d, fmt.Errorf("the arguments of approval %s cannot be decoded", a.ID)
	}
	return d, nil
}

// isFor reports whether a request was made for the call with that digest and those forms.
func (s *Service) isFor(a *raftfsm.Approval, digest Digest, forms []Digest) (bool, error) {
	if !a.HasSealedDigest {
		return a.Digest == digest, nil
	}
	d, err := s.Details(a)
	sharesForm := slices.ContainsFunc(forms, func(form Digest) bool { return slices.Contains(d.Forms, form) })
	return err == nil && (d.Digest == digest || (a.State == raftfsm.ApprovalDenied && sharesForm)), err
}

// Open returns the pending and approved requests to which a repeated call may belong. A request to other approvers does not count, since
// the policies have changed.
func Open(view raftfsm.View, caller identity.Caller, call Call, approvers []string, now time.Time) (list []*raftfsm.Approval) {
	for a := range view.ApprovalsOf(caller.Agent.Name, caller.UserID()) {
		if isSameUse(a, caller, call.Upstream, call.Tool) && slices.Equal(a.Approvers, approvers) && StatusOf(view, a, now).IsOpen() {
			list = append(list, a)
		}
	}
	return list
}

func isOfCaller(a *raftfsm.Approval, caller identity.Caller) bool {
	return a.Agent == caller.Agent.Name && a.User == caller.UserID()
}

func isSameUse(a *raftfsm.Approval, caller identity.Caller, upstream, tool string) bool {
	return isOfCaller(a, caller) && a.Upstream == upstream && a.Tool == tool
}

// Denials indexes the denied requests, because every tool call looks for them. The zero value is ready for concurrent use.
type Denials struct{ current atomic.Pointer[denialIndex] }

type denialIndex struct {
	watch    raftfsm.Watch
	byCaller map[callerID][]*raftfsm.Approval
}

type callerID struct{ agent, user string }

// Of returns the standing denials of a caller's calls of one tool. It allocates nothing if there are none.
func (d *Denials) Of(view raftfsm.View, caller identity.Caller, upstream, tool string) (list []*raftfsm.Approval) {
	index := d.current.Load()
	if index == nil || index.watch.Fired() {
		index = &denialIndex{view.WatchApprovals(), map[callerID][]*raftfsm.Approval{}}
		for a := range view.DeniedApprovals() {
			key := callerID{a.Agent, a.User}
			index.byCaller[key] = append(index.byCaller[key], a)
		}
		d.current.Store(index)
	}
	for _, a := range index.byCaller[callerID{caller.Agent.Name, caller.UserID()}] {
		if isSameUse(a, caller, upstream, tool) && !hasLapsed(a, time.Now()) {
			list = append(list, a)
		}
	}
	return list
}

// comparison asks a voter which of the caller's requests was made for a call.
type comparison struct {
	Token  identity.ForwardedToken `json:"token"`
	IDs    []string                `json:"ids"`
	Digest Digest                  `json:"digest"`
	Forms  []Digest                `json:"forms"`
}

// Match returns the candidate that was made for the call, or nil. An edge cannot read the digests, so it asks a voter.
func (s *Service) Match(
	ctx context.Context, token identity.ForwardedToken, caller identity.Caller, call Call, candidates []*raftfsm.Approval,
) (*raftfsm.Approval, error) {
	c := comparison{Token: token, Digest: call.Digest(caller), Forms: call.Forms}
	for _, a := range candidates {
		if a.HasSealedDigest {
			c.IDs = append(c.IDs, a.ID)
		} else if a.Digest == c.Digest {
			return a, nil
		}
	}
	if c.IDs == nil {
		return nil, nil
	}
	id, err := s.compare(ctx, c)
	if i := slices.IndexFunc(candidates, func(a *raftfsm.Approval) bool { return a.ID == id }); i >= 0 && err == nil {
		return candidates[i], nil
	}
	return nil, err
}

func (s *Service) findMatch(ctx context.Context, from cluster.Peer, c comparison) (string, error) {
	caller, err := s.authenticate(ctx, c.Token)
	if err != nil {
		return "", err
	}
	view := s.cfg.Store.Read()
	if len(c.Forms) > maxForms {
		return "", ErrInvalid
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(c.IDs))) {
		a, ok := view.Approval(id)
		switch {
		case !ok:
			return "", fmt.Errorf("%w: the voter has not applied the request yet", raftfsm.ErrConflict)
		case !isOfCaller(a, caller):
			return "", ErrInvalid
		case !mayServe(view, from, a.Upstream):
			return "", ErrOtherRegion
		}
		if isMatch, err := s.isFor(a, c.Digest, c.Forms); isMatch || err != nil {
			return id, err
		}
	}
	return "", nil
}
