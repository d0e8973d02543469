package api

import (
	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkAuditSearch refuses a team every search that is not limited to the calls of one of its upstreams or agents.
func (p principal) checkAuditSearch(v raftfsm.View, f audit.Filter) error {
	switch t := p.teamIn(v); {
	case t == nil:
	case !manifest.Owns(t, manifest.KindUpstream, f.Upstream) && !manifest.Owns(t, manifest.KindAgent, f.Agent):
		return huma.Error403Forbidden("team " + t.Name + " reads only its own calls: name one of its upstreams or agents")
	case f.Kind != "" && !isAboutCall(audit.Kind(f.Kind)):
		return huma.Error403Forbidden("a team reads only records of the kinds use and outcome: use a token of the role auditor")
	}
	return nil
}

func isAboutCall(k audit.Kind) bool { return k == audit.KindUse || k == audit.KindOutcome }

// mayReadRefusals reports whether the caller may see audit.Record.Refusal, which can quote arguments or another team's server.
func (p principal) mayReadRefusals() bool { return p.may(auditors) }

// visibleRecord returns what the caller may see of an audit record. A team sees neither arguments nor their digest, which confirms a guess.
func (p principal) visibleRecord(r audit.Record) (_ audit.Record, isVisible bool) {
	if !p.mayReadRefusals() {
		r.Refusal = ""
	}
	if p.role != wire.RoleTeam {
		return r, true
	}
	r.Arguments = nil
	r.ArgumentsSHA256 = audit.Digest{}
	r.Chain = "" // the chain hash covers the arguments too
	return r, isAboutCall(r.Kind)
}

// maySeeRevocation keeps the revocations of people from teams, because they say who has left or was suspended, and why.
func (p principal) maySeeRevocation(kind raftfsm.SubjectKind) bool {
	return p.role != wire.RoleTeam || kind != raftfsm.RevokeUser && kind != raftfsm.RevokeSession
}

// maySeeCredential reports whether the caller may see a credential. Teams see no sign-ins, and no accounts that are set aside until their
// user returns, because both would reveal whose access has ended.
func (p principal) maySeeCredential(c *raftfsm.Credential) bool {
	return p.role != wire.RoleTeam || !c.IsIdentity() && !c.AwaitsUser()
}
