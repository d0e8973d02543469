package lookup

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Leftovers lists the tokens and shared accounts that a person may know, and that keep working when their access ends.
func Leftovers(v raftfsm.View, user string, now time.Time) []wire.Leftover {
	ids := v.RevokedWith(user)
	return append(leftoverTokens(v, ids, now), leftoverAccounts(v, ids)...)
}

// leftoverTokens takes the ids of one person.
func leftoverTokens(v raftfsm.View, ids []string, now time.Time) (list []wire.Leftover) {
	isListed := map[string]bool{}
	add := func(t *raftfsm.GatewayToken, why string) {
		endsWithPerson := slices.Contains(ids, t.User) || (t.DependsOnIssuer() && slices.Contains(ids, t.IssuingUser))
		if isListed[t.ID] || t.SelfIssued || endsWithPerson || !v.IsGatewayTokenLive(t, now.UnixMilli()) {
			return
		}
		isListed[t.ID] = true
		list = append(list, leftoverToken(t, why))
	}
	for _, id := range ids {
		for t := range v.GatewayTokensIssuedBy(id) {
			add(t, "They issued it")
		}
		for agent := range v.AgentsOwnedBy(id) {
			for t := range v.GatewayTokensOf(agent.Name) {
				if !isIssuedAfterDeparture(v, t, id) {
					add(t, "They own the agent")
				}
			}
		}
		if !admins.MayHaveIssuedTokens(v, id, now) {
			continue
		}
		for t := range v.GatewayTokens() {
			if v.MayOmitIssuer(t) && !isIssuedAfterDeparture(v, t, id) {
				add(t, "They may have issued it, because it is too old to name its issuer")
			}
		}
	}
	return list
}

// isIssuedAfterDeparture reports whether a token, such as a replacement, is newer than a revocation that is still in force.
func isIssuedAfterDeparture(v raftfsm.View, t *raftfsm.GatewayToken, user string) bool {
	u, ok := v.User(user)
	if !ok {
		return false
	}
	return (u.RevokedIndex > u.GrantIndex && t.CreateIndex > u.RevokedIndex) || (u.RefusedTime != 0 && t.CreateTime > u.RefusedTime)
}

func leftoverToken(t *raftfsm.GatewayToken, why string) wire.Leftover {
	what := "Token " + t.ID
	if t.Name != "" {
		what += " (" + t.Name + ")"
	}
	what += " of agent " + t.Agent
	if t.User != "" {
		what += " for " + t.User
	}
	remedy := "Run `sallyport token rotate " + t.ID + "`, and give the agent the new token."
	if t.ReplacedBy != "" {
		remedy = "It has been replaced. Once the agent has the new token, run `sallyport revoke token " + t.ID + "`."
	}
	return wire.Leftover{Kind: "token", ID: t.ID, Message: what + " keeps working. " + why + ".", Remedy: remedy}
}

func leftoverAccounts(v raftfsm.View, ids []string) (list []wire.Leftover) {
	for c := range v.CredentialsOf(raftfsm.SubjectAccount) {
		if c.State == raftfsm.CredentialActive && slices.Contains(ids, c.ConnectedBy) {
			list = append(list, wire.Leftover{
				Kind: "account", ID: c.ID, Message: "The shared account at server " + c.Upstream + " keeps working. They connected it.",
				Remedy: "Connect an account that the company controls at " + credential.ConnectPage(v, c.Upstream),
			})
		}
	}
	return list
}
