package login

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-json-experiment/json/jsontext"
	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// SignIns gives access to the stored tokens of sign-ins.
type SignIns interface {
	// Open returns the tokens of a credential. id is empty if the last refresh returned no ID token.
	Open(*raftfsm.Credential) (access, id crypto.Secret, err error)
	// RecordUse writes the audit record that must exist before a token leaves the node.
	RecordUse(context.Context, *raftfsm.Credential) error
}

// RefreshFollower updates users' stored claims whenever their sign-in has been refreshed. It works from the committed tokens, so
// that a slow userinfo endpoint cannot delay the storing of a single-use refresh token, and a new leader can continue the work.
type RefreshFollower struct {
	Login   *Login
	SignIns SignIns
}

const (
	// Scans for refreshed sign-ins are on average at least minScanPause apart. A burst is allowed, or the write that begins a refresh would
	// delay the reading of its result. Each pause is at least scanPauseFactor times as long as the last scan.
	minScanPause    = 250 * time.Millisecond
	scanBurst       = 16
	scanPauseFactor = 20
	// maxScanPause is how soon a failed write is noticed if no credential changes, and how often all sign-ins are examined.
	maxScanPause         = time.Minute
	maxConcurrentUpdates = 32
	// A failed read of claims is repeated for about eight minutes, because a refresh often succeeds just as an outage ends. After that, the
	// next hourly refresh tries again.
	minClaimsRetry, maxClaimsRetry = 2 * time.Second, 5 * time.Minute
	maxClaimsFailures              = 9
	// maxUnmarkedAge spares a new leader the verification of everybody's ID token. The next hourly refresh brings a change that it misses.
	maxUnmarkedAge = 5 * time.Minute
)

// refreshedSignIn is a sign-in whose newest tokens have not been read yet.
type refreshedSignIn struct {
	provider   *raftfsm.IdentityProvider
	user       *raftfsm.User
	credential *raftfsm.Credential
	failures   int // of reading the claims of these tokens
	retryAt    time.Time
	// isUnmarked is set if the provider has no requiredClaims. The user is then written only if something has changed, so ClaimsTime does not
	// show whether the tokens were read.
	isUnmarked bool
}

// Run updates users' stored claims after each refresh of their sign-in, until ctx ends. Only the leader runs it.
func (f RefreshFollower) Run(ctx context.Context) {
	var failed []refreshedSignIn
	var cursor scanCursor
	scans := rate.NewLimiter(rate.Every(minScanPause), scanBurst)
	for {
		view := f.Login.store.Read()
		began := time.Now()
		changed := view.WatchCredentials()
		unstarted, refreshed := scanSignIns(view, cursor.advance(view, began))
		pause := scanPauseFactor * time.Since(began)
		var startErr, updateErr error
		for _, name := range unstarted {
			startErr = cmp.Or(f.apply(ctx, &raftfsm.StartSignInChecks{Time: f.Login.now().UnixMilli(), Provider: name}), startErr)
		}
		failed, updateErr = f.updateAll(ctx, append(refreshed, stillCurrent(view, failed)...))
		health.ReportJob(ctx, cmp.Or(updateErr, startErr))
		if updateErr != nil {
			cursor = scanCursor{} // the next scan must find the unwritten sign-ins again
		}
		timeout := maxScanPause
		for _, s := range failed {
			timeout = min(timeout, s.retryAt.Sub(f.Login.now()))
		}
		idle, cancel := context.WithTimeout(ctx, timeout)
		_ = changed.Wait(idle)
		cancel()
		if retry.Sleep(ctx, max(pause, scans.Reserve().Delay())) != nil {
			return
		}
	}
}

// updateAll updates the sign-ins that are due, and returns those whose claims must be read again. The error is that of a write.
func (f RefreshFollower) updateAll(ctx context.Context, all []refreshedSignIn) ([]refreshedSignIn, error) {
	var updates task.ErrGroup
	updates.SetLimit(maxConcurrentUpdates)
	for i := range all {
		if s := &all[i]; !f.Login.now().Before(s.retryAt) {
			updates.Go(func() error {
				wasRead, err := task.Get(func() (bool, error) { return f.update(ctx, *s) })
				s.retryAt = time.Time{}
				if !wasRead {
					s.failures++
					s.retryAt = f.Login.now().Add(retry.Delay(minClaimsRetry, maxClaimsRetry, s.failures))
				}
				return err
			})
		}
	}
	err := updates.Wait()
	return slices.DeleteFunc(all, func(s refreshedSignIn) bool { return s.retryAt.IsZero() || s.failures >= maxClaimsFailures }), err
}

// stillCurrent returns, with their present records, those failed sign-ins that have not been replaced and that no scan would find.
func stillCurrent(view raftfsm.View, failed []refreshedSignIn) (current []refreshedSignIn) {
	for _, s := range failed {
		c, hasCredential := view.Credential(s.credential.ID)
		u, hasUser := view.User(s.user.ID)
		p, hasProvider := view.IdentityProvider(s.provider.Name)
		if !hasCredential || !hasUser || !hasProvider {
			continue
		}
		isSameCredential := c.State == raftfsm.CredentialActive && c.Generation == s.credential.Generation
		if isSameCredential && (s.isUnmarked || u.ClaimsTime == c.ObtainTime) {
			s.credential = c
			s.user = u
			s.provider = p
			current = append(current, s)
		}
	}
	return current
}

// scanCursor lets a scan skip the sign-ins that earlier scans have examined, because every write of a credential causes a scan.
type scanCursor struct {
	index    uint64
	lastFull time.Time
}

// scanRange selects the sign-ins of one scan. The zero value selects all.
type scanRange struct {
	after uint64 // a log index
	// Unmarked sign-ins must also have changed after the log index unmarkedAfter, and have been refreshed since unmarkedSince.
	unmarkedAfter uint64
	unmarkedSince time.Time
}

// advance returns the range for the scan of view. Every maxScanPause it begins at 0, because a sign-in can become due without changing, for
// example when its provider gets a groups claim.
func (c *scanCursor) advance(view raftfsm.View, now time.Time) scanRange {
	r := scanRange{after: c.index, unmarkedAfter: c.index, unmarkedSince: now.Add(-maxUnmarkedAge)}
	c.index = view.Index()
	if now.Sub(c.lastFull) >= maxScanPause {
		c.lastFull = now
		r.after = 0
	}
	return r
}

// scanSignIns returns the identity providers whose periodic sign-in checks have not been started, and the sign-ins in a range that were
// refreshed since their user's claims were last updated.
func scanSignIns(view raftfsm.View, r scanRange) (unstarted []string, refreshed []refreshedSignIn) {
	templates := map[string]refreshedSignIn{} // by the Upstream of a provider's sign-ins
	after := r.unmarkedAfter
	for p := range view.IdentityProviders() {
		if p.ChecksSince == 0 && hasSignIns(view, p) {
			unstarted = append(unstarted, p.Name)
		}
		s := refreshedSignIn{provider: p, isUnmarked: len(requiredClaims(view, p)) == 0}
		templates[raftfsm.IdentityUpstream(p.Name)] = s
		if !s.isUnmarked {
			after = r.after
		}
	}
	for c := range view.SignInsChangedAfter(after) {
		s, hasProvider := templates[c.Upstream]
		if !hasProvider || c.State != raftfsm.CredentialActive || c.LastAttempt == "" || c.Failures > 0 {
			continue
		}
		if s.isUnmarked && (c.ModifyIndex <= r.unmarkedAfter || time.UnixMilli(c.ObtainTime).Before(r.unmarkedSince)) {
			continue
		}
		if u, ok := view.User(strings.TrimPrefix(c.Subject, raftfsm.UserSubject(""))); ok && c.ObtainTime > max(u.LoginTime, u.ClaimsTime) {
			s.user, s.credential = u, c
			refreshed = append(refreshed, s)
		}
	}
	return unstarted, refreshed
}

func hasSignIns(view raftfsm.View, p *raftfsm.IdentityProvider) bool {
	for range view.SignIns(p.Name) {
		return true
	}
	return false
}

// update stores the claims from a refreshed sign-in. If some could not be read, it stores the others and returns false.
func (f RefreshFollower) update(ctx context.Context, s refreshedSignIn) (wasRead bool, _ error) {
	token := &issuer.Token{Subject: cmp.Or(s.user.Sub, s.user.Subject), Claims: map[string]jsontext.Value{}}
	view := f.Login.store.Read()
	complete, err := f.readClaims(ctx, s, token, requiredAtRefresh(view, s.provider, s.user))
	if ctx.Err() != nil || (err != nil && s.failures > 0) {
		return false, nil
	}
	if err != nil {
		f.Login.log.Warn("cannot read the claims of a refreshed sign-in", "user", s.user.ID, "error", err)
		f.Login.onError(s.provider, err)
	}
	complete = complete && !lacksUsualIDToken(view, s.provider, token)
	claims := refreshedClaims{view: view, provider: s.provider, user: s.user, token: token, isComplete: complete}
	groups := claims.groups()
	command := &raftfsm.UpdateUserClaims{
		Time: f.Login.now().UnixMilli(), User: s.user.ID, Generation: s.credential.Generation,
		Claims: claims.attributes(), Repeated: claims.newlyRepeated(),
		Groups: groups.Names, GroupsKnown: groups.Known, GroupsProblem: groups.Problem,
	}
	if contact := readContact(token, s.user.Contact()); contact != s.user.Contact() && view.Has(raftfsm.FeatureContactAtRefresh) {
		command.Contact = &contact
	}
	if s.isUnmarked && command.Contact == nil && len(command.Repeated) == 0 && !changesGroups(command, s.user) {
		return err == nil, nil
	}
	return err == nil, f.apply(ctx, command)
}

// changesGroups ignores the order of the groups, which providers do not keep.
func changesGroups(c *raftfsm.UpdateUserClaims, u *raftfsm.User) bool {
	if !c.GroupsKnown {
		return c.GroupsProblem != "" && c.GroupsProblem != u.GroupsProblem
	}
	return u.GroupsTime == 0 || !slices.Equal(slices.Sorted(slices.Values(c.Groups)), slices.Sorted(slices.Values(u.Groups)))
}

// readClaims fills token from the refreshed ID token and the userinfo endpoint. complete is false if one of them failed or neither exists,
// so that the absence of a claim means nothing.
func (f RefreshFollower) readClaims(
	ctx context.Context, s refreshedSignIn, token *issuer.Token, required []string,
) (complete bool, err error) {
	p, err := f.Login.provider(ctx, s.provider)
	if err != nil {
		return false, err
	}
	access, id, err := f.SignIns.Open(s.credential)
	if err != nil {
		return false, err
	}
	if !id.Empty() {
		// Skip the expiry check: the claims count as of the time of the refresh, and the ID token may have expired since.
		verified, err := p.verifyIDToken(ctx, &oidc.Config{ClientID: s.provider.ClientID, SkipExpiryCheck: true}, id)
		if err != nil {
			return false, err
		}
		if verified.Subject != token.Subject && identity.SubjectOf(s.provider, verified) != s.user.Subject {
			return false, errors.New("the refreshed ID token is about another user than the sign-in") // OpenID Connect Core section 12.2
		}
		*token = *verified
	}
	missing := p.claimsToFetch(token, required)
	if len(missing) == 0 {
		return !id.Empty(), nil
	}
	if err := f.SignIns.RecordUse(ctx, s.credential); err != nil {
		return false, err
	}
	err = f.Login.addUserinfo(ctx, p, s.provider, access, token, missing)
	return err == nil, err
}

// apply commits a command, and ignores a rejection because the state has changed meanwhile. After any other failure, the next scan finds
// the work again.
func (f RefreshFollower) apply(ctx context.Context, c raftfsm.Command) error {
	_, err := f.Login.store.Apply(ctx, c)
	if errors.Is(err, raftfsm.ErrConflict) || errors.Is(err, raftfsm.ErrNotFound) {
		return nil
	}
	return err
}
