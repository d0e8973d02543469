package raftfsm

import "pgregory.net/rapid"

func (g *generator) raiseLevel() Command {
	return NewRaiseLevel(g.time, rapid.Uint16Range(Level12, Level).Draw(g.T, "level"))
}

// sets draws whether a command has an optional field of a level. Nodes write such a field only once the cluster uses that level.
func (g *generator) sets(level uint16, field string) bool {
	return g.view.UsesLevel(level) && rapid.Bool().Draw(g.T, field)
}

// graceDeadline draws the time until which a user who loses access keeps their connected accounts, or 0.
func (g *generator) graceDeadline() int64 {
	if !g.sets(Level12, "grace") {
		return 0
	}
	return g.after(1, 300)
}

func (g *generator) keptGroupNames(group string) []string {
	stored, ok := g.view.Group(group)
	if !ok || !g.sets(Level12, "keeps names") {
		return nil
	}
	return append([]string{stored.Name}, stored.FormerNames...)
}

func (g *generator) putBackupKey() Command {
	return &PutBackupKey{Key: BackupKey{Node: g.someNode(), KEK: g.pick("kek", 2), PublicKey: []byte("key"), Proof: g.value(KeyringControl)}}
}

func (g *generator) recordBackup() Command { return &RecordBackup{Time: g.time} }

func (g *generator) tryRefreshTokens() Command {
	c, _ := g.view.Cluster()
	return &TryRefreshTokens{Time: g.time, Incarnation: g.near(c.Incarnation), RecoveredIndex: c.RecoveredIndex}
}

func (g *generator) deactivateDormantSCIMUser() Command {
	c := &DeactivateDormantSCIMUser{Time: g.time, IdP: g.someIdP(), ID: "none", AsideUntil: g.graceDeadline(), Deletes: g.rarely()}
	for _, d := range g.view.DormantAt(c.IdP) {
		c.ID = one(g, "account", 4, g.view.DormantPeople(d).SCIMUsers(), func(a *SCIMUser) string { return a.ID })
	}
	return c
}

// changeIssuer draws a change of issuer, which makes a provider's users dormant or brings them back. putIdentityProvider does so too
// seldom for a short run.
func (g *generator) changeIssuer() Command {
	p := IdentityProvider{Name: g.someIdP(), Issuer: rapid.SampledFrom([]string{"issuer1", "https://idp.example"}).Draw(g.T, "issuer")}
	return &PutIdentityProvider{Time: g.time, Provider: p, AsideUntil: g.asideUntil()}
}

func (g *generator) noteProvisioningRefusal() Command {
	if !g.view.UsesLevel(Level13) {
		return g.raiseLevel()
	}
	return &NoteProvisioningRefusal{Provider: g.someIdP(), Time: g.time}
}
