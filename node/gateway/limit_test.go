package gateway

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAuditLogCountsAllRateLimitedCallsInALimitedNumberOfRecords(t *testing.T) {
	one := raftfsm.Limits{PerMinute: 1}
	for kind, limit := range map[string]func(*rig){
		"agent": func(r *rig) {
			r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, Limits: one}})
		},
		"server": func(r *rig) { r.edit(func(u *raftfsm.Upstream) { u.Limits = one }) },
		"tool":   func(r *rig) { r.edit(func(u *raftfsm.Upstream) { u.ToolLimits = map[string]raftfsm.Limits{"t": one} }) },
	} {
		t.Run(kind, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.upstream("u", &server{modern: true})
				c := r.agent("A", "u")
				limit(r)
				c.call("t").wants(`"result"`)
				id := c.call("t").member("requestId")
				if got := r.recorded(auditrecord.KindUse, "tools/call")[1]; got.ID != id || got.Decision != auditrecord.Denied || got.Item != "t" ||
					!strings.HasPrefix(got.Reason, kind) {
					t.Errorf("the record is %+v, want a denial of t by the limit of the %s, with the id %s", got, kind, id)
				}

				const refused = 300
				for range refused - 1 {
					c.call("t")
				}
				records, counted := r.recorded(auditrecord.KindUse, "tools/call")[1:], uint64(0)
				for _, record := range append(records, r.config.Denials.Sweep(time.Now().Add(time.Minute))...) {
					counted += auditrecord.CountDenials([]byte(record.Reason))
				}
				if len(records) > 201 || counted != refused {
					t.Errorf("%d records and a summary count %d refusals, want at most 201 records and %d refusals", len(records), counted, refused)
				}
			})
		})
	}
}

func TestCallsRefusedByAUsersRateLimitDoNotCountTowardsTheAgentsLimit(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		d, alone := withApprovals(r), r.agent("A", "u")
		looping := d.forUser(alone, "{}")
		r.policy("large", `forbid (principal, action, resource == Tool::"u/other");`)
		user, _ := r.state.Read().User(approverID)
		provider, _ := r.state.Read().IdentityProvider(user.IdP)
		limited := *provider
		limited.UserLimits.PerMinute = 1
		r.apply(&raftfsm.PutIdentityProvider{Provider: limited})
		r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, Limits: raftfsm.Limits{PerMinute: 3}}})
		looping.call("t").wants(`"result"`)
		for range 5 {
			looping.call("t").wants("user " + approverID + " is limited")
		}
		alone.call("t").wants(`"result"`)
	})
}

func TestFloodOfRateLimitedCallsDoesNotKeepPolicyDenialsOutOfTheAuditLog(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.edit(func(u *raftfsm.Upstream) { u.ToolLimits = map[string]raftfsm.Limits{"t": {PerMinute: 1}} })
		r.policy("no-drop", `forbid (principal, action == Action::"tools/call", resource) when { resource.name == "drop" };`)
		for range 300 {
			c.call("t")
		}
		c.call("drop")
		if all := r.recorded(auditrecord.KindUse, "tools/call"); all[len(all)-1].Item != "drop" ||
			all[len(all)-1].Decision != auditrecord.Denied {
			t.Errorf("the last record is %+v, want the denial of drop", all[len(all)-1])
		}
	})
}
