package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDelegatedTokenHasTheGroupsOfTheUsersOriginalToken(t *testing.T) {
	x, _ := withPresentedTokens(t, onlyModernEra)
	x.provider("corp", x.company, `,"audiences":["sallyport"],"claims":{"groups":"groups"}`)
	x.apply("Policy", "policies/guests", `{"cedar":"forbid (principal in Group::\"corp#guests\", action, resource);"}`)
	chat, helper := x.newPlatform("chat"), x.newPlatform("helper")
	trade := func(groups []string) string {
		return x.traded(chat, x.userToken("bob", map[string]any{"groups": groups}), "")
	}
	for _, groups := range [][]string{{"staff"}, {}} {
		x.assertReaches("files", trade(groups), "bob")
		x.assertReaches("files", x.traded(helper, trade(groups), ""), "bob")
	}
	x.assertDenied("notes", trade([]string{"guests"}), "guests")

	tooLargeToEmbed := x.userToken("bob", map[string]any{"groups": []string{"staff"}, "padding": strings.Repeat("x", 6<<10)})
	x.assertAllowed("notes", x.traded(chat, tooLargeToEmbed, ""))

	var tooMany []string
	for i := range 100 {
		tooMany = append(tooMany, fmt.Sprintf("%060d", i))
	}
	x.assertDenied("notes", trade(tooMany), "no sign-in has supplied them")

	earlier := x.traded(chat, x.userToken("alice", map[string]any{"groups": []string{"staff"}}), "")
	x.assertAllowed("notes", earlier)
	x.provider("corp", x.company, `,"audiences":["sallyport"],"claims":{"groups":"roles"}`)
	x.assertDenied("notes", earlier, "groups")
	x.assertDenied("notes", x.traded(helper, earlier, ""), "groups")
}

func TestDelegatedTokenIsNeverAuthorizedWithOutdatedStoredGroups(t *testing.T) {
	x, _ := withPresentedTokens(t, onlyModernEra)
	const settings = `,"audiences":["sallyport"],"claims":{"groups":"groups"}`
	x.provider("corp", x.company, settings)
	x.apply("Policy", "policies/guests", `{"cedar":"forbid (principal in Group::\"corp#guests\", action, resource);"}`)
	chat, helper, node := x.newPlatform("chat"), x.newPlatform("helper"), x.nodes[0]
	store := func(groups ...string) {
		now := time.Now().UnixMilli()
		node.apply(&raftfsm.PutUser{Time: now, User: raftfsm.User{
			ID: "corp#bob", IdP: "corp", Subject: "bob", LoginTime: now, Groups: groups, GroupsTime: now,
		}})
		x.waitForReplication()
	}
	var many []string
	for i := range 100 {
		many = append(many, fmt.Sprintf("%060d", i))
	}
	for kind, trade := range map[string]func(claim string, value []string) string{
		"an access token": func(claim string, value []string) string {
			return x.traded(chat, x.userToken("bob", map[string]any{claim: value}), "")
		},
		"an ID token": func(claim string, value []string) string {
			return x.traded(chat, x.company.idToken("bob", map[string]any{"aud": "chat-app", claim: value}), "")
		},
		"an ID-JAG": func(claim string, value []string) string {
			claims := x.company.claims("bob", map[string]any{"azp": nil, "client_id": "chat", claim: value})
			return chat.ask(node, "", map[string]string{
				"grant_type": "urn:ietf:params:oauth:grant-type:jwt-bearer", "assertion": x.company.Sign("oauth-id-jag+jwt", claims),
			})
		},
	} {
		t.Run(kind, func(t *testing.T) {
			c := x.forSubtest(t)
			denied := func(token, words string) {
				t.Helper()
				c.assertDenied("notes", token, words)
				c.assertDenied("notes", x.traded(helper, token, ""), words)
			}
			store("staff")
			denied(trade("groups", []string{"guests"}), "guests")
			denied(trade("hasgroups", []string{"true"}), "are not known")
			// If the user's token has no groups claim at all, the groups stored at the last sign-in apply.
			c.assertAllowed("notes", trade("other", nil))

			store(many...)
			denied(trade("groups", append([]string{"guests"}, many...)), "differ from those of the last sign-in")
			reordered := trade("groups", append(many[1:], many[0]))
			c.assertAllowed("notes", reordered)
			c.assertAllowed("notes", x.traded(helper, reordered, ""))
		})
	}

	store("staff")
	guest := x.traded(chat, x.userToken("bob", map[string]any{"groups": []string{"guests"}}), "")
	staff := x.traded(chat, x.userToken("bob", map[string]any{"groups": []string{"staff"}}), "")
	x.provider("corp", x.company, settings+`,"scopes":["profile"]`)
	x.assertDenied("notes", guest, "forbidden by policy guests")
	x.provider("corp", x.company, `,"audiences":["sallyport"],"claims":{"groups":"groups","attributes":["site"]}`)
	x.assertDenied("notes", guest, "differ from those of the last sign-in")
	x.assertAllowed("notes", staff)
}
