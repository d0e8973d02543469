package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDoctorWarnsOfUpcomingExpiries(t *testing.T) {
	gatewayToken := func(life, usedAfter time.Duration) func(testState) {
		return func(s testState) {
			token := raftfsm.GatewayToken{ID: "gt-1", Hash: [32]byte{1}, Agent: "A", ExpireTime: s.now.Add(life).UnixMilli()}
			s.Must(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}}, &raftfsm.PutGatewayToken{Time: s.now.UnixMilli(), Token: token})
			if usedAfter > 0 {
				s.Must(&raftfsm.UseGatewayTokens{Uses: []raftfsm.TokenUse{{Token: token.ID, Time: s.now.Add(usedAfter).UnixMilli()}}})
			}
		}
	}
	selfIssued := func(s testState) {
		token := raftfsm.GatewayToken{ID: "gt-1", Hash: [32]byte{1}, Agent: "A", SelfIssued: true}
		token.UseTime, token.ExpireTime = s.now.Add(79*day).UnixMilli(), s.now.Add(90*day).UnixMilli()
		s.Must(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}}, &raftfsm.PutGatewayToken{Time: s.now.UnixMilli(), Token: token})
	}
	adminToken := func(s testState) {
		token := raftfsm.AdminToken{ID: "at-1", Hash: [32]byte{1}, Role: "operator", ExpireTime: s.now.Add(90 * day).UnixMilli()}
		s.Must(&raftfsm.PutAdminToken{Time: s.now.UnixMilli(), Token: token})
	}
	registered := func(s testState) {
		s.connect()
		s.Must(&raftfsm.PutRegistration{Registration: raftfsm.Registration{
			Issuer: "https://login.example", ClientID: "c", ExpireTime: s.now.Add(30 * day).UnixMilli(),
		}})
	}
	public := func(s testState) {
		s.connect()
		s.Must(&raftfsm.PutRegistration{Registration: raftfsm.Registration{
			Issuer: "https://login.example", ClientID: "c", PossibleEndTime: s.now.Add(90 * day).UnixMilli(),
		}})
	}
	scopes := func(list ...string) func(testState) {
		return func(s testState) {
			s.connect()
			s.putUpstream("https://u.example", list...)
		}
	}
	aside := func(s testState) {
		s.connect()
		s.putUpstream("https://moved.example")
	}
	for name, c := range map[string]struct {
		prepare func(testState)
		after   time.Duration
		want    string
	}{
		"a token in use":           {gatewayToken(90*day, 79*day), 80 * day, "this token of agent A is in use"},
		"a token with time left":   {gatewayToken(90*day, 69*day), 70 * day, ""},
		"a self-issued token":      {selfIssued, 80 * day, ""},
		"an unused token":          {gatewayToken(90*day, 0), 80 * day, ""},
		"a short-lived token":      {gatewayToken(time.Hour, time.Minute), 59 * time.Minute, ""},
		"a pipeline's admin token": {adminToken, 80 * day, "this admin token (operator)"},
		"a client secret":          {registered, 17 * day, "which ends 1 connected account"},
		"a young client secret":    {registered, 15 * day, ""},
		"a public client":          {public, 77 * day, "1 connected account may expire"},
		"a young public client":    {public, 75 * day, ""},
		"an added scope":           {scopes("read", "write"), 0, "the scope write is missing from 1 connected account"},
		"granted scopes":           {scopes("read", "offline_access"), 0, ""},
		"accounts that are aside":  {aside, 0, "removed 1 connected account, recoverable until 2027-01-22"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newState(t, raftfsm.Level)
			c.prepare(s)
			risks := expiryRisks(s.Read(), s.now.Add(c.after))
			if (c.want == "" && len(risks) > 0) || (c.want != "" && (len(risks) != 1 || !strings.Contains(risks[0].Message, c.want))) {
				t.Errorf("got the risks %+v, want %q", risks, c.want)
			}
		})
	}
}

func TestDoctorWarnsBeforeTheCAExpires(t *testing.T) {
	created := time.Now()
	ca, err := crypto.NewAuthority("c1", created)
	if err != nil {
		t.Fatal(err)
	}
	end := created.AddDate(10, 0, 0)
	for left, want := range map[time.Duration]int{caNotice + day: 0, caNotice - day: 1} {
		if risks := caRisks(&raftfsm.Cluster{CACert: ca.CertPEM()}, end.Add(-left)); len(risks) != want {
			t.Errorf("%s before the end: got the risks %+v, want %d", left, risks, want)
		}
	}
}
