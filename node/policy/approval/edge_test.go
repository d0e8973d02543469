package approval

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// edge returns the identity of an edge (a non-voting node) in the region "eu", for use as the sender of requests to the leader.
func edge() cluster.Peer { return cluster.Peer{ID: "n1", Role: string(raftfsm.RoleEdge)} }

func TestAnEdgeHandlesOnlyTheApprovalsOfItsRegion(t *testing.T) {
	for region, want := range map[string]error{"eu": nil, "us": ErrOtherRegion} {
		withDesk(t, func(t *testing.T, d desk) {
			d.putUpstream(raftfsm.Upstream{Regions: []string{region}}, false)
			use := d.approved("{}")
			_, fileErr := d.file(t.Context(), edge(), d.requestFor(`{"n":1}`, "leads"))
			_, matchErr := d.findMatch(t.Context(), edge(), comparison{IDs: []string{use.ID}, Digest: use.Digest})
			_, spendErr := d.spend(t.Context(), edge(), use)
			if err := d.Use(t.Context(), use); err != nil {
				t.Fatal(err)
			}
			report := Report{ID: use.ID, Attempt: use.Attempt, Outcome: AwaitsInput, Continuation: make([]byte, 32)}
			_, reportErr := d.noteOutcome(t.Context(), edge(), report)
			for step, err := range map[string]error{"file": fileErr, "compare": matchErr, "spend": spendErr, "report": reportErr} {
				if !errors.Is(err, want) {
					t.Errorf("for an upstream in %s, %s returned %v, want %v", region, step, err, want)
				}
			}
		})
	}
}

func TestOnlyAVoterHandlesTheApprovalsOfAnUnknownUpstream(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		for from, want := range map[cluster.Peer]bool{edge(): false, {ID: "n1", Role: string(raftfsm.RoleVoter)}: true} {
			if got := mayServe(d.state.Read(), from, "unknown"); got != want {
				t.Errorf("mayServe for %+v = %v, want %v", from, got, want)
			}
		}
	})
}

func TestResumingAnApprovedCallRequiresTheStateSavedWhenItAskedForInput(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		first, state := d.approved("{}"), bytes.Repeat([]byte{7}, 32)
		round := func(n uint32, continuation []byte) error {
			return d.Use(t.Context(), Use{ID: first.ID, Digest: first.Digest, Round: n, Continuation: continuation, Attempt: "later"})
		}
		report := func(attempt string, outcome Outcome, continuation []byte) error {
			return d.Report(t.Context(), Report{first.ID, attempt, outcome, continuation})
		}
		for i, step := range []struct{ got, want error }{
			{d.Use(t.Context(), first), nil},
			{round(1, nil), ErrNotUsable},
			{report("other", AwaitsInput, state), ErrNotUsable},
			{report(first.Attempt, "invented", nil), ErrInvalid},
			{report(first.Attempt, AwaitsInput, state), nil},
			{round(1, make([]byte, 32)), ErrNotUsable},
			{round(1, state), nil},
			{report("later", Succeeded, nil), nil},
			// The call has already succeeded, so a late report that it awaits input must be ignored and must not reopen the approval.
			{report("later", AwaitsInput, state), nil},
			{round(2, state), ErrNotUsable},
		} {
			if !errors.Is(step.got, step.want) {
				t.Errorf("step %d returned %v, want %v", i, step.got, step.want)
			}
		}
	})
}

func TestReplicatedStateDoesNotRevealTheArgumentsOfApprovalRequests(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		r := d.requestFor(`{"amount":900}`, "leads")
		r.Policies = []string{"check scan: 900 is a lot"}
		id, err := d.Request(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		a, _ := d.state.Read().Approval(id)
		if a.Digest != (Digest{}) || strings.Join(a.Policies, ",") != "check scan" {
			t.Errorf("the record has the digest %x and the policies %q, want no digest and no reason", a.Digest, a.Policies)
		}
		if details, err := d.Details(a); err != nil || details.AskedBy[0] != r.Policies[0] {
			t.Errorf("a voter reads the reasons %q (error %v), want %q", details.AskedBy, err, r.Policies)
		}
	})
}

func TestMalformedApprovalRequestsAreNotWrittenToTheRaftLog(t *testing.T) {
	long := strings.Repeat("x", 900<<10)
	for name, spoil := range map[string]func(*Request){
		"arguments":  func(r *Request) { r.Call.Arguments = `"` + long + `"` },
		"members":    func(r *Request) { r.Call.Members = `"` + long + `"` },
		"no JSON":    func(r *Request) { r.Call.Arguments = "{" },
		"tool":       func(r *Request) { r.Call.Tool = long },
		"credential": func(r *Request) { r.Call.Credential = long },
		"reason":     func(r *Request) { r.Policies = []string{"check scan: " + long} },
		"approver":   func(r *Request) { r.Approvers = []string{"invented"} },
		"nobody":     func(r *Request) { r.Approvers = nil },
		"upstream":   func(r *Request) { r.Call.Upstream = "invented" },
	} {
		withDesk(t, func(t *testing.T, d desk) {
			r, before := d.requestFor("{}", "leads"), d.state.Applied()
			spoil(&r)
			if _, err := d.file(t.Context(), edge(), r); !errors.Is(err, ErrInvalid) || d.state.Applied() != before {
				t.Errorf("%s: got the error %v and %d writes, want ErrInvalid and none", name, err, d.state.Applied()-before)
			}
		})
	}
	withDesk(t, func(t *testing.T, d desk) {
		use := d.approved("{}")
		use.Attempt = long
		if !errors.Is(d.Use(t.Context(), use), ErrNotUsable) {
			t.Error("an approval was spent with an attempt id of 900 KiB")
		}
	})
}

// The test stores an approval in the format of version 0.2.0, which encrypted the call's arguments but not the call's hash.
func TestAnApprovalFromBeforeAnUpgradeWorksAfterIt(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		r := d.requestFor(`{"n":1}`, "leads")
		use := Use{ID: "old", Digest: r.Call.Digest(ann()), Attempt: "first"}
		sealed, err := d.state.Control.Seal(crypto.SecretString(r.Call.Arguments), detailsBinding(use.ID))
		if err != nil {
			t.Fatal(err)
		}
		now := time.Now()
		d.state.Must(&raftfsm.PutApproval{Time: now.UnixMilli(), Arguments: sealed, Approval: raftfsm.Approval{
			ID: use.ID, Agent: "A", User: "corp#ann", Upstream: "u", UpstreamIndex: r.Call.UpstreamIndex, Tool: r.Call.Tool,
			Approvers: r.Approvers, State: raftfsm.ApprovalPending, Digest: use.Digest, ExpireTime: now.Add(DecideWithin).UnixMilli(),
		}})
		if err := d.Decide(t.Context(), use.ID, "corp#lee", true, ""); err != nil {
			t.Fatal(err)
		}
		found, err := d.Match(t.Context(), identity.ForwardedToken{}, ann(), r.Call, Open(d.state.Read(), ann(), r.Call, r.Approvers, now))
		if err = errors.Join(err, d.Use(t.Context(), use)); found == nil || err != nil {
			t.Errorf("after the upgrade the call finds %v with the error %v, want its approval", found, err)
		}
	})
}
