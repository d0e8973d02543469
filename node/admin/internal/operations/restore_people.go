package operations

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/convert"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// disasterHorizon is how long the effects of a restore or recovery count as risks. Some users never reconnect, and some providers write
// nothing about an unchanged user, so the risks would otherwise never end.
const disasterHorizon = 30 * 24 * time.Hour

type trialsInput struct {
	DryRun bool `query:"dryRun" doc:"Count the accounts without changing anything."`
}

func (a *API) serveTryRefreshTokens(ctx context.Context, in *trialsInput) (*wire.RefreshTrials, error) {
	accounts, err := a.tryRefreshTokens(ctx, in.DryRun)
	return &wire.RefreshTrials{Accounts: accounts}, err
}

func (a *API) tryRefreshTokens(ctx context.Context, isDryRun bool) ([]wire.AccountSurvival, error) {
	v := a.Store.Read()
	accounts := convert.Survival(credential.CountSurvival(v))
	triable := 0
	for _, n := range accounts {
		triable += n.Triable
	}
	switch {
	case triable > 0 && !v.Has(raftfsm.FeatureRefreshTrial):
		return nil, huma.Error409Conflict(raftfsm.FeatureRefreshTrial.Refusal("trying refresh tokens"))
	case triable == 0, isDryRun:
		return accounts, nil
	}
	cluster, _ := v.Cluster()
	c := route.Action{
		Method: "try", Kind: "credential", Name: "*",
		Reason: fmt.Sprintf("single-use refresh tokens that may be spent, in incarnation %d: %d", cluster.Incarnation, triable),
	}
	command := &raftfsm.TryRefreshTokens{Time: a.Now(), Incarnation: cluster.Incarnation, RecoveredIndex: cluster.RecoveredIndex}
	if _, err := a.Commit(ctx, c, command); err != nil {
		return nil, err
	}
	return convert.Survival(credential.CountSurvival(a.Store.Read())), nil
}

// countPeople returns what a restore does to accounts and leavers.
func countPeople(before, archive, after raftfsm.View, now time.Time) ([]wire.AccountSurvival, []wire.UnconfirmedUsers) {
	unconfirmed := identity.CountUnconfirmed(after, now, func(u *raftfsm.User) bool {
		_, wasKnown := before.User(u.ID) // without raftfsm.FeatureUnconfirmedUsers, the state does not mark restored users
		return !wasKnown || after.IsUnconfirmed(u)
	})
	return convert.Survival(credential.CountSurvival(after, before, archive)), convert.Unconfirmed(unconfirmed)
}

// disasterRisks returns what a restore, a rollback or a recovery has left to do.
func disasterRisks(v raftfsm.View, now time.Time) []wire.Risk {
	if c, ok := v.Cluster(); !ok || (c.Incarnation == 0 && c.RecoveredIndex == 0) {
		return nil
	}
	since := now.Add(-disasterHorizon).UnixMilli()
	var risks []wire.Risk
	isRecent := func(u *raftfsm.User) bool { return u.RestoreTime > since && v.IsUnconfirmed(u) }
	for _, n := range convert.Unconfirmed(identity.CountUnconfirmed(v, now, isRecent)) {
		risks = append(risks, wire.Risk{
			Kind: "leavers", Subject: "identityprovider/" + n.Provider, Message: wire.DescribeUnconfirmed(n), Remedy: wire.LeaverRemedy,
		})
	}
	remedy := "Tell these users, or have an owner try each token once with `sallyport credential try-once`."
	if !v.Has(raftfsm.FeatureRefreshTrial) {
		remedy = "Tell these users. " + raftfsm.FeatureRefreshTrial.Refusal("Trying each token once") + "."
	}
	for _, n := range convert.Survival(credential.CountSurvival(v)) {
		if n.Triable == 0 || !hasRecentlyWithheld(v, n.Upstream, since) {
			continue
		}
		subject, who := "upstream/"+n.Upstream, "accounts whose users must reconnect"
		if provider, ok := strings.CutPrefix(n.Upstream, raftfsm.IdentityUpstream("")); ok {
			subject, who = "identityprovider/"+provider, "users who must sign in again"
		}
		risks = append(risks, wire.Risk{
			Kind: "accounts", Subject: subject,
			Message: fmt.Sprintf("%s: %d, because their single-use refresh tokens may have been spent before a restore or recovery", who, n.Triable),
			Remedy:  remedy,
		})
	}
	return risks
}

// hasRecentlyWithheld reports whether an upstream has an account whose refresh was withheld after since, or is yet to be.
func hasRecentlyWithheld(v raftfsm.View, name string, since int64) bool {
	for c := range v.CredentialsAt(name) {
		if (c.State == raftfsm.CredentialActive || c.ModifyTime > since) && credential.IsWithheld(v, c) {
			return true
		}
	}
	return false
}
