package approval

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// MaxName limits the bytes in the name of a tool or a credential.
	MaxName = 1024
	// MaxAskers limits the policies and checks that a request names.
	MaxAskers = 32

	maxForms   = 2
	maxDetails = 60 << 10 // encoded; the replicated state takes 64 KiB of ciphertext
)

// Request asks for the approval of a call.
type Request struct {
	Token identity.ForwardedToken `json:"token"`
	Call  Call                    `json:"call"`
	// Policies names the statements of policies that ask, and the checks as "check NAME: REASON".
	Policies []string `json:"policies"`
	// Approvers is sorted.
	Approvers []string `json:"approvers"`
	// After is set if a policy asks because of an earlier call.
	After *policy.EarlierCall `json:"after,omitzero"`
}

// Asker is a statement of a policy, or a check, that can ask for an approval.
type Asker struct {
	// Name is the name of the policy, or "check NAME". Statement counts from 1, and is 0 for a check.
	Name      string
	Statement int
	Approver  string
}

func (a Asker) hasName(name string) bool {
	return name == a.Name || name == a.Name+"#"+strconv.Itoa(a.Statement)
}

// withoutReason removes a check's reason, which may quote the arguments, from an entry of Request.Policies.
func withoutReason(askedBy string) string {
	name, _, _ := strings.Cut(askedBy, ": ")
	return name
}

// Request files a request and returns its id. If the same call already has a request, it returns the id of that one.
func (s *Service) Request(ctx context.Context, r Request) (id string, err error) {
	return s.request(ctx, r)
}

func (s *Service) file(ctx context.Context, from cluster.Peer, r Request) (string, error) {
	caller, err := s.authenticate(ctx, r.Token)
	if err == nil {
		err = s.validate(s.cfg.Store.Read(), from, caller, r)
	}
	if err != nil {
		return "", err
	}
	a := raftfsm.Approval{
		ID: strings.ToLower(rand.Text()), Agent: caller.Agent.Name, User: caller.UserID(),
		Upstream: r.Call.Upstream, UpstreamIndex: r.Call.UpstreamIndex, Credential: r.Call.Credential, Tool: r.Call.Tool,
		Approvers: r.Approvers, State: raftfsm.ApprovalPending,
	}
	a.Workload = caller.DistinctWorkload().ID()
	a.Claims = caller.DistinctWorkload().Claims()
	details := Details{Arguments: jsontext.Value(r.Call.Arguments), AskedBy: r.Policies, Digest: r.Call.Digest(caller), Forms: r.Call.Forms}
	details.After = r.After
	if r.Call.Members != "" {
		details.Members = jsontext.Value(r.Call.Members)
	}
	plain, err := jsonv2.Marshal(details)
	if err != nil || len(plain) > maxDetails {
		return "", fmt.Errorf("%w: its arguments or reasons are malformed or too long", ErrInvalid)
	}
	err = s.write(ctx, func(view raftfsm.View, now time.Time) (*raftfsm.PutApproval, error) {
		denials := s.denials.Of(view, caller, a.Upstream, a.Tool)
		for _, existing := range append(denials, Open(view, caller, r.Call, r.Approvers, now)...) {
			if isMatch, err := s.isFor(existing, details.Digest, details.Forms); isMatch || err != nil {
				a.ID = existing.ID
				return nil, err
			}
		}
		if err := CheckLimits(view, a.Agent, a.User, now); err != nil {
			return nil, err
		}
		if !view.Revoked(raftfsm.RevokeToken, caller.Token, view.Index()) { // a token without a record always counts as revoked
			a.Token = caller.Token
		}
		a.ExpireTime = now.Add(DecideWithin).UnixMilli()
		a.HasSealedDigest = true
		for _, askedBy := range r.Policies {
			a.Policies = append(a.Policies, withoutReason(askedBy))
		}
		sealed, err := s.cfg.Control.Seal(crypto.NewSecret(plain), detailsBinding(a.ID))
		return &raftfsm.PutApproval{Approval: a, Arguments: sealed}, err
	})
	return a.ID, err
}

// validate refuses a request that no honest node would make, before it reaches approvers or the Raft log.
func (s *Service) validate(view raftfsm.View, from cluster.Peer, caller identity.Caller, r Request) error {
	c := r.Call
	u, exists := view.Upstream(c.Upstream)
	switch {
	case len(c.Arguments)+len(c.Members) > MaxArguments:
		return fmt.Errorf("%w: %w", ErrInvalid, ErrTooLarge)
	case len(c.Tool) > MaxName, len(c.Credential) > MaxName, len(c.Forms) > maxForms, len(r.Policies) > MaxAskers:
		return fmt.Errorf("%w: a name or a list is too long", ErrInvalid)
	case !exists || u.ConfigurationIndex() != c.UpstreamIndex:
		return fmt.Errorf("%w: the server has just changed", ErrInvalid)
	case !mayServe(view, from, u.Name):
		return ErrOtherRegion
	case len(r.Approvers) == 0 || !slices.Equal(r.Approvers, slices.Compact(slices.Sorted(slices.Values(r.Approvers)))):
		return fmt.Errorf("%w: its approvers are missing or repeated", ErrInvalid)
	}
	askers := s.cfg.Askers(caller, u, c.Tool)
	for _, approver := range r.Approvers {
		if !slices.ContainsFunc(askers, func(a Asker) bool { return a.Approver == approver }) {
			return fmt.Errorf("%w: the present policies and checks do not let this caller ask these approvers about the tool", ErrInvalid)
		}
	}
	for _, askedBy := range r.Policies {
		if !slices.ContainsFunc(askers, func(a Asker) bool { return a.hasName(withoutReason(askedBy)) }) {
			return fmt.Errorf("%w: it names a policy or check that does not ask about the tool", ErrInvalid)
		}
	}
	return nil
}
