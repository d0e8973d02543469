package raftfsm

import "testing"

func TestFailuresOfACredentialAreRecordedAndCleared(t *testing.T) {
	// This is the Raft log index at which the fixture stored the upstream "crm". A failure report must name that version of the upstream.
	const index = 3
	note := func(failures uint32, reason FailureReason) *NoteFailures {
		return &NoteFailures{Time: 90, Upstream: "crm", UpstreamIndex: index, Failures: failures, Reason: reason, Problem: string(reason)}
	}
	earlier := note(1, FailureClient)
	earlier.UpstreamIndex--
	revoke := &Revoke{Revocation: Revocation{ID: "rc", Kind: RevokeCredential, Subject: "crm:gateway"}}
	runAttempts(t, populated, []attempt{
		{"of no upstream", nil, &NoteFailures{Upstream: "none"}, ErrNotFound},
		{"of an earlier configuration", nil, earlier, ErrConflict},
		{"of what was revoked", []Command{revoke}, note(1, FailureClient), ErrConflict},
		{"without a reason", nil, note(1, ""), ErrInvalid},
		{"a reason without a failure", nil, note(0, FailureClient), ErrInvalid},
		{"nothing, where nothing was noted", nil, note(0, ""), nil},
	})

	r := populated(t)
	shown := func(failures uint32, reason FailureReason) {
		t.Helper()
		c, ok := r.Read().Credential("crm:gateway")
		if !ok || c.Failures != failures || c.FailureReason != reason || c.Problem != string(reason) {
			t.Errorf("the credential is %+v, want %d failures, reason %q", c, failures, reason)
		}
	}
	r.must(note(1, FailureClient), note(2, FailureRejected))
	shown(3, FailureRejected)
	c, _ := r.Read().Credential("crm:gateway")
	if c.ObtainTime != 3 || c.State != CredentialActive || len(c.Sealed) == 0 {
		t.Errorf("NoteFailures changed more than the failure fields: %+v", c)
	}
	next := func(generation uint64) *PutCredential {
		return &PutCredential{Credential: Credential{
			ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: generation, UpstreamIndex: index, Sealed: regional("x"),
			State: CredentialActive,
		}}
	}
	// Storing a new token must not reset the count of rejections by the upstream, which may reject the new token too.
	r.must(next(2))
	shown(3, FailureRejected)
	r.must(note(0, ""))
	shown(0, "")
	r.must(note(1, FailureClient), next(3))
	shown(0, "")
	r.must(note(1, FailureClient), &PutUpstream{Upstream: Upstream{Name: "crm", Grant: GrantClientCredentials}})
	shown(0, "")
}

// Failures are stored in the credential's record. An upstream without a credential therefore gets an empty record as a placeholder, which
// is deleted once there is no failure to report.
func TestFailuresOfAnUpstreamWithoutACredentialAreStoredInAPlaceholder(t *testing.T) {
	for name, after := range map[string]Command{
		"it works":              &NoteFailures{Upstream: "new"},
		"it is configured anew": &PutUpstream{Upstream: Upstream{Name: "new", Grant: GrantTokenExchange}},
	} {
		r := populated(t)
		r.must(&PutUpstream{Upstream: Upstream{Name: "new", Grant: GrantTokenExchange}})
		u, _ := r.Read().Upstream("new")
		if n, ok := after.(*NoteFailures); ok {
			n.UpstreamIndex = u.ModifyIndex
		}
		r.must(&NoteFailures{Time: 9, Upstream: "new", UpstreamIndex: u.ModifyIndex, Failures: 2, Reason: FailureUnreachable, Problem: "closed"})
		if c, ok := r.Read().Credential("new:gateway"); !ok || c.State != CredentialEmpty || c.Failures != 2 || c.CreateTime != 9 {
			t.Errorf("the credential is %+v, want an empty placeholder with 2 failures, created at 9", c)
		}
		r.must(after)
		if c, ok := r.Read().Credential("new:gateway"); ok {
			t.Errorf("%s: the placeholder credential %+v still exists", name, c)
		}
	}
}

func TestUsersCredentialIsMarkedAsRejectedUntilItWorksAgain(t *testing.T) {
	r := connected(t)
	credential := func() *Credential {
		for c := range r.Read().CredentialsOf(UserSubject(ann)) {
			if !c.IsIdentity() {
				return c
			}
		}
		return nil
	}
	before := credential()
	note := func(generation uint64, failures uint32, reason FailureReason) *NoteFailures {
		return &NoteFailures{Time: 90, Upstream: before.Upstream, User: ann, Generation: generation, Failures: failures, Reason: reason}
	}
	runAttempts(t, connected, []attempt{
		{"of another generation", nil, note(before.Generation+1, 1, FailureRejected), ErrConflict},
		{"for another reason", nil, note(before.Generation, 1, FailureClient), ErrInvalid},
	})
	r.must(note(before.Generation, 1, FailureRejected))
	if c := credential(); !c.IsRejected() || c.Meta != before.Meta || c.Failures != 0 {
		t.Errorf("got %+v, want only RejectTime to change", c)
	}
	if r.must(note(before.Generation, 0, "")); credential().IsRejected() {
		t.Error("the credential is still rejected after a success")
	}
}
