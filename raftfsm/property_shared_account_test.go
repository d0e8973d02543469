package raftfsm

// shareUpstream adds an upstream and has the user "idp1#sub1" connect its shared account. Random commands seldom complete these steps.
func (h *history) shareUpstream() {
	index := h.state.Applied() + 1
	now := timeAt(index)
	for _, c := range []Command{
		&PutUpstream{Time: now, Upstream: Upstream{Name: "upstream2", Grant: GrantAuthorizationCode, SharedAccount: true}},
		&PutFlow{Time: now, Sealed: []byte("verifier"), Flow: Flow{
			ID: "flow2", Kind: FlowConnect, User: "idp1#sub1", Shared: true, Upstream: "upstream2", UpstreamIndex: index,
			RevocationURL: "https://as.example/revoke", ExpireTime: timeAt(200),
		}},
		&TakeFlow{Time: now, ID: "flow2", Attempt: Attempt{ID: "code", Node: "node1"}},
		&ConnectCredential{
			Time: now, Flow: "flow2", Attempt: "code", Credential: accountOf("upstream2", SubjectAccount, 1), RefreshToken: []byte("shared"),
		},
	} {
		if res := h.apply(c, RequestID{}); res.Err != nil {
			h.t.Fatalf("apply %T: %v", c, res.Err)
		}
	}
}

// checkAccountKinds checks that each account in use is shared or personal as its upstream requires, and that a shared account never depends
// on a user signing in again.
func (h *history) checkAccountKinds(v View) {
	h.t.Helper()
	for c := range v.Credentials() {
		if !c.IsAccount() || !holdsToken(c) {
			continue
		}
		if u, ok := v.Upstream(c.Upstream); ok && c.Aside == nil && u.SharedAccount != c.IsSharedAccount() {
			h.t.Fatalf("the account %+v is in use at an upstream with SharedAccount = %v", c, u.SharedAccount)
		}
		if c.IsSharedAccount() != (c.ConnectedBy != "") {
			h.t.Fatalf("the account is %+v, want ConnectedBy set exactly if it is shared", c)
		}
		if c.IsSharedAccount() && c.Aside != nil && c.Aside.NeedsSignIn {
			h.t.Fatalf("the shared account %+v waits for a sign-in, which cannot come", c)
		}
	}
}

// checkSharedAccounts checks that a working shared account stays usable, unless the command concerns that account or its upstream.
func (h *history) checkSharedAccounts(before, after View, c Command) {
	h.t.Helper()
	for old := range before.CredentialsOf(SubjectAccount) {
		if old.State != CredentialActive || mayReplaceTokens(c, old) {
			continue
		}
		want := CredentialActive
		was, _ := before.Upstream(old.Upstream)
		if u, ok := after.Upstream(old.Upstream); !ok || !u.HasSameRecipient(was) {
			if old.Attempt != nil || !isUndoable(c) {
				continue
			}
			want = CredentialAside
		}
		if now, ok := after.Credential(old.ID); !ok || now.State != want || tokenOf(after, now) != tokenOf(before, old) {
			h.t.Fatalf("%T changed the shared account %+v to %+v, want it %s with the same refresh token", c, old, now, want)
		}
	}
}

func mayReplaceTokens(c Command, account *Credential) bool {
	switch c := c.(type) {
	case *CompleteRefresh:
		return c.Credential == account.ID
	case *ConnectCredential:
		return c.Credential.ID == account.ID
	case *Revoke:
		return c.Revocation.Subject == account.ID
	}
	return false
}

func isUndoable(c Command) bool {
	switch c := c.(type) {
	case *PutUpstream:
		return c.AsideUntil != 0
	case *DeleteUpstream:
		return c.AsideUntil != 0
	}
	return false
}
