package raftfsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// This file tests random sequences of edits, backups and restores against the promises about users in docs/reference/restore.md. The steps
// change the access of the user ann, and must never affect bob. From compatibility level 13 on, ann has also connected a shared account,
// which is refreshed after every step.

var modelIssuers = [2]string{"https://corp.example", "https://typo.example"}

// personFacts is what the reference model expects a cluster or a backup to know about the user ann at one issuer.
type personFacts struct {
	// departures has one bit for each test step that blocked the user ann. lifted has the bits of the blocks that were later undone.
	departures, lifted uint64
	// mayBeOut is true if the model allows ann to be blocked. A restore may block her if either the cluster or the backup has her deactivated,
	// even if the other has a later reactivation.
	mayBeOut bool
	// These are the times at which ann was last revoked, added to the group and removed from it.
	revoked, joinedGroup, leftGroup int64
}

type directoryFacts struct {
	ann [len(modelIssuers)]personFacts
	// The field since is when the cluster's set of users was last replaced, for example because the identity provider was deleted.
	since int64
}

type modelArchive struct {
	state *State
	facts directoryFacts
}

type directoryModel struct {
	r *replica
	// link is the user id to which ann's SCIM records are linked. If it is empty, they match her only by email address.
	link     string
	level    uint16
	steps    int
	facts    directoryFacts
	archives map[string]modelArchive
	// hasDeleted is set once the provider has been deleted, which revokes its users' refresh tokens for good.
	hasDeleted bool
	// spent has the hash of every refresh token that was already sent. The test fails if one is sent again, even after a restore.
	spent map[string]bool
}

// runDirectoryModel runs the steps, and returns the first violation of the model. It skips steps that are impossible in the current state.
func runDirectoryModel(t *testing.T, level uint16, link string, steps []string) error {
	m := &directoryModel{r: connected(t), level: level, link: link, archives: map[string]modelArchive{}, spent: map[string]bool{}}
	m.r.must(connectInNewFlow("bob", bob, 1, "bob's")...)
	m.r.must(NewRaiseLevel(1, level))
	if level >= Level13 {
		m.r.shareDesk()
	}
	for i, step := range steps {
		m.steps++
		before := m.r.Read()
		if err := errors.Join(m.run(step), m.check(), m.refreshSharedAccount(before, step)); err != nil {
			return fmt.Errorf("at level %d, with accounts linked to %q, after %q: %w", level, link, strings.Join(steps[:i+1], ", "), err)
		}
	}
	return nil
}

func (m *directoryModel) now() int64    { return 100 + int64(m.steps) }
func (m *directoryModel) newID() string { return fmt.Sprint("id", m.steps) }

// person returns the model's facts about ann at the identity provider's current issuer, or nil if the provider does not exist.
func (m *directoryModel) person() *personFacts {
	for i, issuer := range modelIssuers {
		if p, ok := m.r.Read().IdentityProvider("corp"); ok && p.Issuer == issuer {
			return &m.facts.ann[i]
		}
	}
	return nil
}

func (m *directoryModel) run(step string) error {
	switch verb, name, _ := strings.Cut(step, " "); verb {
	case "wait":
	case "save":
		// The simulated backup can share memory with the live state, because a restore only reads the backup.
		archive := &State{}
		archive.current.Store(new(m.r.Read()))
		m.archives[name] = modelArchive{archive, m.facts}
	case "restore":
		if archive, ok := m.archives[name]; ok {
			return m.restore(archive)
		}
	case "new-cluster":
		bootstrap := founding()
		bootstrap.Cluster.ID = m.newID()
		m.r, m.facts = newReplica(m.r.t), directoryFacts{since: m.now()}
		m.r.must(bootstrap, NewRaiseLevel(1, m.level))
	case "delete-provider":
		_ = m.r.do(&DeleteIdentityProvider{Name: "corp", Time: m.now()})
		m.facts, m.hasDeleted = directoryFacts{since: m.now()}, true
	case "prune-provider":
		_ = m.r.do(&DeleteIdentityProvider{Name: "corp", Time: m.now(), AsideUntil: asideUntil})
		m.swapDirectory()
	case "apply":
		m.applyProvider(0)
	case "change-issuer":
		m.applyProvider(1)
	default:
		if p := m.person(); p != nil {
			m.runForAnn(p, step)
		}
	}
	return nil
}

func (m *directoryModel) applyProvider(issuer int) {
	if m.person() != &m.facts.ann[issuer] {
		m.swapDirectory()
	}
	c := corpAt(modelIssuers[issuer])
	c.Time = m.now()
	m.r.must(c)
}

// swapDirectory records the time at which the cluster's set of users was replaced, for example by a change of the identity provider's
// issuer URL. The model keeps its facts about ann, because the cluster still stores the old users.
func (m *directoryModel) swapDirectory() { m.facts.since = m.now() }

// runForAnn runs a test step that changes the user ann, such as "block" or "sign-in", and records its effect in p. It does not check that
// effect, because this model tests only restores.
func (m *directoryModel) runForAnn(p *personFacts, step string) {
	now, wasOut, accountID := m.now(), m.isOut(), m.newID()
	account, hasAccount := m.r.Read().SCIMUserNamed("corp", annsEmail)
	if hasAccount {
		accountID = account.ID
	}
	switch step {
	case "sign-in":
		m.signIn()
	case "activate", "deactivate", "delete":
		c := annsSCIMUser(m.link, step == "activate")
		c.Time, c.SCIMUser.ID = now, accountID
		m.r.must(c)
		// This write makes ann's SCIM record the newest one, so a restore may keep its groups. The model treats that like joining the group.
		p.joinedGroup = now
		if step == "delete" {
			m.r.must(&DeleteSCIMUser{Time: now, ID: accountID})
		}
	case "block", "admit":
		_ = m.r.do(&PutAccess{Time: now, User: ann, Barred: step == "block", LiftsSuspension: step == "admit"})
	case "erase":
		_ = m.r.do(&EraseUser{Time: now, User: ann})
	case "revoke", "suspend":
		m.r.must(&Revoke{Time: now, Revocation: Revocation{ID: m.newID(), Kind: RevokeUser, Subject: ann, Suspends: step == "suspend"}})
		p.revoked = now
	case "join-group":
		if hasAccount {
			_ = m.r.do(&PutGroup{Time: now, Group: Group{ID: m.newID(), IdP: "corp", Name: "staff"}})
			for g := range m.r.Read().Groups() {
				m.r.must(&PutMembers{Time: now, Group: g.ID, Add: []string{accountID}})
			}
			p.joinedGroup = now
		}
	case "leave-group":
		if hasAccount && len(account.Groups) > 0 {
			m.r.must(&PutMembers{Time: now, Group: account.Groups[0], Remove: []string{accountID}})
			p.leftGroup = now
		}
	default:
		m.r.t.Fatalf("unknown step %q", step)
	}
	if _, ok := m.r.Read().SCIMUserNamed("corp", annsEmail); !ok {
		p.joinedGroup, p.leftGroup = 0, 0
	}
	// The user ann has a separate record for each of the two issuer URLs. A step that blocks her may block both records.
	for i := range m.facts.ann {
		m.facts.ann[i].mayBeOut = m.facts.ann[i].mayBeOut || slices.Contains([]string{"deactivate", "delete", "block", "erase", "suspend"}, step)
	}
	p.mayBeOut = m.isOut()
	if !p.mayBeOut {
		p.lifted = p.departures
	} else if !wasOut {
		p.departures |= 1 << m.steps
	}
}

func (m *directoryModel) signIn() {
	id := m.newID()
	p, _ := m.r.Read().IdentityProvider("corp")
	flow, c := loginFlow(id, "corp"), session(id, byte(m.now()), id, id)
	flow.Flow.Issuer = p.Issuer
	c.Time, c.User, c.MatchByName = m.now(), annWithEmail(), true
	c.User.LoginTime = m.now()
	m.r.must(flow, take(id, id))
	if m.isOut() {
		m.r.refuses(ErrRevoked, c)
	} else {
		m.r.must(c)
	}
}

func (m *directoryModel) isOut() bool {
	return m.r.Read().StandingOf(new(annWithEmail())).IsBlocked
}

func (m *directoryModel) restore(archive modelArchive) error {
	before, person := m.r.Read(), m.person()
	s, err := Merge(m.r.State, archive.state, MergeOptions{KeepTokens: true, Time: m.now(), Reseal: sameValue})
	if err != nil {
		return err
	}
	m.r = restored(m.r.t, written(m.r.t, s))
	if person != m.person() {
		m.swapDirectory()
	}
	if m.facts.since != archive.facts.since {
		m.facts.since = m.now()
		for i, then := range archive.facts.ann {
			m.facts.ann[i].add(then)
		}
	}
	kept := []CredentialState{CredentialActive, CredentialAside}
	if m.hasDeleted {
		kept = append(kept, CredentialUncertain, CredentialEmpty)
	}
	for _, v := range []View{before, archive.state.Read()} {
		if got := m.r.Read().state(bobLedger); v.state(bobLedger) == CredentialActive && !slices.Contains(kept, got) {
			return fmt.Errorf("bob's account is %q, want one of %q", got, kept)
		}
	}
	if got := m.r.Read().state(deskAccount); archive.state.Read().state(deskAccount) == CredentialActive && got != CredentialActive {
		return fmt.Errorf("the shared account is %q, want it active as in the archive", got)
	}
	return nil
}

// refreshSharedAccount refreshes the OAuth token of an upstream account that users share, if the state allows a refresh. It returns an
// error if the given step has broken that account, or if a refresh token would be sent twice.
func (m *directoryModel) refreshSharedAccount(before View, step string) error {
	v := m.r.Read()
	c, ok := v.Credential(deskAccount)
	if was, had := before.Credential(deskAccount); had && step != "new-cluster" {
		if !ok || len(c.RefreshHash) == 0 || (!before.MayBeSpent(was) && !wouldSendToken(v, deskAccount)) {
			return fmt.Errorf("the shared account is %q, want it as refreshable as before", summaryOf(v, deskAccount))
		}
	}
	if !wouldSendToken(v, deskAccount) {
		return nil
	}
	if m.spent[string(c.RefreshHash)] {
		return errors.New("the shared account's refresh token is presented twice")
	}
	m.spent[string(c.RefreshHash)] = true
	begun, done := refreshOfDesk(c.Generation, m.newID())
	m.r.must(begun, done)
	return nil
}

func (p *personFacts) add(other personFacts) {
	p.departures |= other.departures
	p.lifted |= other.lifted
	p.mayBeOut = p.mayBeOut || other.mayBeOut
	p.revoked = max(p.revoked, other.revoked)
	p.joinedGroup = max(p.joinedGroup, other.joinedGroup)
	p.leftGroup = max(p.leftGroup, other.leftGroup)
}

func (m *directoryModel) check() error {
	v, p := m.r.Read(), m.person()
	u, hasUser := v.User(ann)
	account, hasAccount := v.SCIMUserNamed("corp", annsEmail)
	switch {
	case p == nil:
	case p.departures&^p.lifted != 0 && !m.isOut():
		return errors.New("ann has access, want the leaver out")
	case !p.mayBeOut && m.isOut():
		return errors.New("ann is shut out, want her to have access")
	case p.revoked != 0 && (!hasUser || u.RevokedTime < p.revoked):
		return errors.New("the provider's earlier tokens for ann are valid, want them revoked")
	case (p.revoked != 0 || (hasUser && u.Disabled)) && v.state(annLedger) == CredentialActive:
		return errors.New("ann's connected account is active, want it revoked")
	case p.leftGroup > p.joinedGroup && hasAccount && len(account.Groups) > 0:
		return errors.New("ann is in the group that she has left")
	}
	return nil
}

// directoryRound returns nine lists of test steps, and the test picks one step from each. They change the user ann, take backups, damage
// the cluster, and then repair it. This order causes far more conflicts between cluster and backup than a random one.
func directoryRound() [][]string {
	forAnn := strings.Fields("sign-in activate activate deactivate deactivate delete revoke block admit erase join-group leave-group wait")
	forAnn = append(forAnn, "suspend")
	mishaps := strings.Fields("wait wait wait wait apply change-issuer prune-provider delete-provider new-cluster new-cluster")
	saves := []string{"save A", "save B", "save C"}
	repairs := []string{"restore A", "restore B", "restore C", "apply", "wait"}
	return [][]string{forAnn, forAnn, forAnn, saves, slices.Concat(forAnn, saves), mishaps, slices.Concat(repairs, saves), repairs, repairs}
}

func TestRestoresKeepDepartedUsersBlockedAndOtherUsersActive_Long(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var steps []string
		// Seven rounds of nine steps make 63 steps, the most that the 64-bit sets in personFacts can track.
		for _, choices := range slices.Repeat(directoryRound(), 7) {
			steps = append(steps, rapid.SampledFrom(choices).Draw(rt, "step"))
		}
		link := rapid.SampledFrom([]string{ann, ""}).Draw(rt, "link")
		// Without a link, SCIM records match ann only by email address. The manual does not say whether unblocking her then survives a restore,
		// so the step "admit" is left out.
		if link == "" {
			steps = filter(steps, func(step string) bool { return step != "admit" })
		}
		level := rapid.SampledFrom([]uint16{Level, Level12}).Draw(rt, "level")
		if err := runDirectoryModel(t, level, link, steps); err != nil {
			rt.Fatal(err)
		}
	})
}

// The test runs fixed sequences of edits, backups and restores that the randomized test seldom generates.
func TestRareSequencesOfRestoresKeepDepartedUsersBlocked(t *testing.T) {
	for _, steps := range []string{
		"sign-in, save A, deactivate, save B, delete-provider, restore A, restore B",
		"activate, join-group, save A, leave-group, save B, new-cluster, restore A, restore B",
		"activate, join-group, save A, delete, activate, join-group, leave-group, save B, change-issuer, restore A, restore B",
		"save A, block, prune-provider, save B, new-cluster, restore A, revoke, restore B, apply",
		"sign-in, save A, suspend, save B, new-cluster, restore A, restore B",
		"suspend, save A, new-cluster, restore A, admit, restore A",
		"activate, save A, delete, save B, new-cluster, restore A, restore B",
		"activate, save A, delete, save B, new-cluster, restore B, restore A",
		"save A, revoke, prune-provider, restore A, prune-provider, apply",
		"save A, new-cluster, apply, revoke, restore A, sign-in, save B, new-cluster, restore A, sign-in, restore B",
		"block, save A, revoke, save B, new-cluster, restore A, restore B",
		"block, save A, revoke, save B, new-cluster, restore A, prune-provider, restore B",
		"save A, admit, sign-in, save B, new-cluster, restore A, deactivate, restore B",
		"sign-in, activate, save A, deactivate, admit, save B, new-cluster, restore A, restore B",
	} {
		for _, link := range []string{ann, ""} {
			for _, level := range []uint16{Level, Level12} {
				if err := runDirectoryModel(t, level, link, strings.Split(steps, ", ")); err != nil {
					t.Error(err)
				}
			}
		}
	}
}
