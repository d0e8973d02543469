package operations

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	day = 24 * time.Hour
	// caNotice leaves time for the three steps of a rotation, and for giving every client the new certificate.
	caNotice = 180 * day
	// A token is long-lived from longLife on. It is announced tokenNotice ahead, or in the last quarter of a shorter life.
	longLife    = 7 * day
	tokenNotice = 14 * day
	// recentUse is how long a gateway token counts as in use after a call. It covers a monthly job.
	recentUse = 32 * day
)

// expiryRisks announces what will stop working unless somebody acts.
func expiryRisks(v raftfsm.View, now time.Time) []wire.Risk {
	cluster, ok := v.Cluster()
	if !ok {
		return nil
	}
	return slices.Concat(caRisks(cluster, now), tokenRisks(v, now), clientRisks(v, now), scopeRisks(v), connectorRisks(v), asideRisks(v))
}

func caRisks(c *raftfsm.Cluster, now time.Time) []wire.Risk {
	chain, _ := pemfile.Certificates(c.CACert) // the cluster wrote it
	if len(chain) == 0 || chain[0].NotAfter.Sub(now) > caNotice {
		return nil
	}
	return []wire.Risk{{
		Kind: "expiry", Subject: "ca",
		Message: "the cluster's CA expires at " + wire.FormatTime(chain[0].NotAfter.UnixMilli()) + ", and every node's certificate with it",
		Remedy:  "Replace it with `sallyport keys rotate ca`.",
	}}
}

// expiresSoon reports whether a long-lived token is near the end of its life.
func expiresSoon(createTime, expireTime int64, now time.Time) bool {
	life := time.UnixMilli(expireTime).Sub(time.UnixMilli(createTime))
	left := time.UnixMilli(expireTime).Sub(now)
	return life >= longLife && left > 0 && left <= min(tokenNotice, life/4)
}

func tokenRisks(v raftfsm.View, now time.Time) (risks []wire.Risk) {
	for t := range v.GatewayTokens() {
		if t.SelfIssued {
			continue // only its user can replace it
		}
		isInUse := now.Sub(time.UnixMilli(t.UseTime)) < recentUse && t.ReplacedBy == ""
		if isInUse && expiresSoon(t.CreateTime, t.ExpireTime, now) && lookup.GatewayTokenState(v, t, now) == wire.TokenActive {
			risks = append(risks, wire.Risk{
				Kind: "expiry", Subject: "token/" + t.ID,
				Message: fmt.Sprintf("this token of agent %s is in use, and expires at %s", t.Agent, wire.FormatTime(t.ExpireTime)),
				Remedy:  "Run `sallyport token rotate " + t.ID + "`, and give the agent the new token.",
			})
		}
	}
	for t := range v.AdminTokens() { // their use is not recorded, so each counts as in use
		if expiresSoon(t.CreateTime, t.ExpireTime, now) && !v.AdminTokenRevoked(t) {
			risks = append(risks, wire.Risk{
				Kind: "expiry", Subject: "token/" + t.ID,
				Message: fmt.Sprintf("this admin token (%s) expires at %s", wire.RoleText(wire.Role(t.Role), t.Team), wire.FormatTime(t.ExpireTime)),
				Remedy:  "Have an owner issue a new one if it is in use. Then run `sallyport revoke token " + t.ID + "`.",
			})
		}
	}
	return risks
}

// clientRisks reports the accounts whose registered client is near its end.
func clientRisks(v raftfsm.View, now time.Time) (risks []wire.Risk) {
	for _, e := range v.ClientExpiries(now) {
		u, ok := v.Upstream(e.Upstream)
		if !ok {
			continue
		}
		accounts, end := wire.Count(e.Accounts, "connected account"), wire.FormatTime(e.Time)
		message := fmt.Sprintf("%s may expire at %s, when the authorization server may forget the gateway's registered client", accounts, end)
		if e.IsCertain {
			message = fmt.Sprintf("the secret of the gateway's registered client expires at %s, which ends %s", end, accounts)
		}
		risks = append(risks, wire.Risk{
			Kind: "expiry", Subject: "upstream/" + u.Name, Message: message,
			Remedy: adviseReconnecting(u) + ", which registers a new client. A client in spec.credential.clientID avoids this in future.",
		})
	}
	return risks
}

// scopeRisks reports the accounts that lack a scope of their upstream.
func scopeRisks(v raftfsm.View) (risks []wire.Risk) {
	for u := range v.Upstreams() {
		if u.Grant != raftfsm.GrantAuthorizationCode {
			continue
		}
		lacking := map[string]int{}
		for c := range v.CredentialsAt(u.Name) {
			if !c.IsAccount() || c.State != raftfsm.CredentialActive {
				continue
			}
			for _, scope := range credential.ScopesAddedSince(u, c) {
				lacking[scope]++
			}
		}
		for _, scope := range slices.Sorted(maps.Keys(lacking)) {
			risks = append(risks, wire.Risk{
				Kind: "scope", Subject: "upstream/" + u.Name, Remedy: adviseReconnecting(u) + ".",
				Message: fmt.Sprintf("the scope %s is missing from %s", scope, wire.Count(lacking[scope], "connected account")),
			})
		}
	}
	return risks
}

func adviseReconnecting(u *raftfsm.Upstream) string {
	if u.SharedAccount {
		return "Connect the shared account again at /connect/" + u.Name
	}
	return "Ask the users to connect again at /connect/" + u.Name
}

// asideRisks reports the accounts that edits have set aside, once for each upstream.
func asideRisks(v raftfsm.View) (risks []wire.Risk) {
	byUpstream := map[string][]*raftfsm.Credential{}
	for c := range v.AccountsAside() {
		if lookup.IsAsideByEdit(c) { // password changes and departures are routine
			byUpstream[c.Upstream] = append(byUpstream[c.Upstream], c)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byUpstream)) {
		accounts := byUpstream[name]
		remedy := []string{"If that was a mistake, undo the change, which `sallyport history` shows."}
		if slices.ContainsFunc(accounts, func(c *raftfsm.Credential) bool { return c.Aside.NeedsSignIn }) {
			remedy = append(remedy, "After a change of the identity provider, users must then sign in.")
		}
		risks = append(risks, wire.Risk{
			Kind: "expiry", Subject: "upstream/" + name, Remedy: strings.Join(remedy, " "),
			Message: fmt.Sprintf("a change has removed %s, %s",
				wire.Count(len(accounts), "connected account"), wire.RecoverableUntil(wire.Time(accounts[0].Aside.Until))),
		})
	}
	return risks
}
