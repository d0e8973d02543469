package adminconsole

import (
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// members lists the cluster's nodes, completed with each node's own report, because a node other than the leader knows only whether the
// others are reachable.
func (q *request) members() ([]*wire.Member, wire.Overview, error) {
	o, err := q.api.Overview(q.ctx)
	if err != nil || q.team != nil {
		return nil, o, err
	}
	members, err := q.api.Members(q.ctx)
	for _, m := range members {
		if own := o.Nodes[m.ID]; own != nil && m.Serving == "unknown" {
			m.Serving = "yes"
			m.Problems = own.Problems
			m.Staleness = own.Staleness
			if len(own.Problems) > 0 {
				m.Serving = "no"
			}
		}
	}
	return members, o, err
}

func nodesPage(q *request) (err error) {
	d := data{}
	d["Members"], _, err = q.members()
	if err != nil {
		return err
	}
	// A node that is cut off from the leader refuses to list join tokens, but the page must still show the cluster's nodes.
	tokens, err := q.api.JoinTokens(q.ctx)
	d["JoinProblem"], d["JoinTokens"] = err, slices.DeleteFunc(tokens, func(t *wire.JoinToken) bool {
		return t.UsedBy != "" || t.Expires.Before(time.Now())
	})
	q.Here = link("nodes")
	return q.render("nodes", "Nodes", d)
}

func createJoinToken(q *request) error {
	ttl, err := q.duration("ttl")
	if err != nil {
		return err
	}
	members, err := q.api.Members(q.ctx)
	if err != nil {
		return err
	}
	var addresses []string
	for _, m := range members {
		if m.Voter {
			addresses = append(addresses, m.ClusterAddr)
		}
	}
	if old := q.Value("replaces"); old != "" {
		if err := q.api.DeleteJoinToken(q.ctx, old); err != nil && !client.IsNotFound(err) {
			return err
		}
	}
	issued, err := q.api.CreateJoinToken(q.ctx, wire.JoinTokenRequest{Role: q.Value("role"), TTL: ttl, Regions: q.words("regions")})
	if err != nil {
		return err
	}
	return q.showIssued("Join token", issued.ID, "", data{
		"Token": issued, "Join": strings.Join(addresses, ","), "Command": "sallyport node token create --role " + issued.Role,
	})
}

// finish returns err if it is not nil, and otherwise redirects to the previous page with a notice.
func (q *request) finish(err error, notice string) error {
	if err != nil {
		return err
	}
	return q.done(q.Back(), notice)
}

func withdrawJoinToken(q *request) error {
	return q.finish(q.api.DeleteJoinToken(q.ctx, q.Value("id")), "The join token is withdrawn.")
}

func promoteNode(q *request) error {
	return q.finish(q.api.PromoteMember(q.ctx, q.Value("id")), "Node "+q.Value("id")+" gets its vote as soon as it is stable.")
}

func transferLeadership(q *request) error {
	return q.finish(q.api.Transfer(q.ctx, q.Value("id")), "Leadership is transferred to "+q.Value("id")+".")
}

func removeNode(q *request) error {
	removal, err := q.api.RemoveMember(q.ctx, q.Value("id"), client.RemovalOptions{
		Compromised: q.Value("compromised") == "true", SwitchedOff: q.Value("switchedOff") == "true",
	})
	if err != nil {
		return err
	}
	q.Here = q.Back()
	return q.render("removed", "Node "+q.Value("id")+" is removed", data{
		"Exposed": removal.Exposed, "Lines": removal.Lines(), "MayServe": !removal.StopsServing.IsZero(),
	})
}
