package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// usersEach is the number of accounts per upstream, and loaders the number of goroutines that create them.
const (
	usersEach = 1000
	loaders   = 256
)

// account records when a credential is due for refresh and when it expires, as set before the measurement.
type account struct {
	id           string
	due, expires time.Time
}

// load creates the accounts, with refresh times spread evenly over the window.
func (s storm) load(ctx context.Context, g *group, at endpointAddress) ([]account, error) {
	if err := s.loadUsers(ctx, g, at); err != nil {
		return nil, err
	}
	accounts := make([]account, s.credentials)
	began := time.Now().Add(s.loading)
	work, failed := make(chan int), make(chan error, loaders)
	var loading sync.WaitGroup
	for range loaders {
		loading.Go(func() {
			for i := range work {
				due := began.Add(time.Duration(float64(s.window) * float64(i) / float64(s.credentials)))
				// Like package refresh, schedule the refresh when a fifth to a third of the lifetime is left.
				a := account{due: due, expires: due.Add(s.lifetime/5 + s.lifetime/10*time.Duration(i%10)/10)}
				var err error
				a.id, err = s.connect(ctx, g, at, i, a)
				if err != nil {
					failed <- err
					return
				}
				accounts[i] = a
			}
		})
	}
	var err error
	for i := 0; i < s.credentials && err == nil; i++ {
		select {
		case work <- i:
		case err = <-failed:
		}
	}
	close(work)
	loading.Wait()
	close(failed)
	if err = errors.Join(err, <-failed); err != nil {
		return nil, err
	}
	if time.Now().After(began) {
		return nil, fmt.Errorf("it took longer than %s to connect the accounts: give a longer -loading", s.loading)
	}
	return accounts, s.forgetFlows(ctx, g)
}

func (s storm) loadUsers(ctx context.Context, g *group, at endpointAddress) error {
	commands := []raftfsm.Command{
		&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gateway.example"}},
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "idp", Issuer: "https://127.0.0.1:1"}},
	}
	for i := range min(s.credentials, usersEach) {
		commands = append(commands, &raftfsm.PutUser{User: raftfsm.User{ID: raftfsm.UserID("idp", subject(i)), IdP: "idp", Subject: subject(i)}})
	}
	for i := 0; i < s.credentials; i += usersEach {
		u := raftfsm.Upstream{
			Name: upstreamName(i), URL: "https://mcp.example/" + upstreamName(i), Grant: raftfsm.GrantAuthorizationCode, Issuer: at.Issuer,
			ClientID: s.external.clientID, CACert: at.CA,
		}
		if s.external.secret != "" {
			var err error
			u.ClientAuth, u.SecretGeneration = raftfsm.ClientSecretBasic, 1
			u.ClientSecret, err = g.nodes[0].Keys().Named(raftfsm.KeyringControl).Seal(
				crypto.SecretString(s.external.secret), crypto.ClientSecretBinding(u.Name, 1),
			)
			if err != nil {
				return err
			}
		}
		commands = append(commands, &raftfsm.PutUpstream{Upstream: u})
	}
	for _, c := range commands {
		if _, err := g.apply(ctx, c); err != nil {
			return fmt.Errorf("%T: %w", c, err)
		}
	}
	return nil
}

func subject(i int) string      { return fmt.Sprintf("user-%d", i%usersEach) }
func upstreamName(i int) string { return fmt.Sprintf("upstream-%d", i/usersEach) }

// connect commits the commands by which one user connects an account, without the browser flow.
func (s storm) connect(ctx context.Context, g *group, at endpointAddress, i int, a account) (string, error) {
	l := g.nodes[0]
	user := raftfsm.UserID("idp", subject(i))
	u, ok := l.Read().Upstream(upstreamName(i))
	if !ok {
		return "", errors.New("an upstream of the benchmark is missing from the state")
	}
	c := raftfsm.Credential{
		Upstream: u.Name, Subject: raftfsm.UserSubject(user), Grant: u.Grant, State: raftfsm.CredentialActive, Generation: 1,
		Header: "Authorization", Scheme: "Bearer",
		ExpireTime: a.expires.UnixMilli(), RefreshTime: a.due.UnixMilli(),
	}
	c.ID = raftfsm.CredentialID(c.Upstream, c.Subject)
	refresh := crypto.SecretString(s.sizes.RefreshToken(rand.Reader, "user"))
	if len(s.external.tokens) > 0 {
		refresh = crypto.SecretString(s.external.tokens[i])
	}
	hash := sha256.Sum256(refresh.Expose())
	c.RefreshHash = hash[:]
	var err error
	access := crypto.SecretString(s.sizes.AccessToken(rand.Reader))
	c.Sealed, err = l.Keys().SealFor(u.Regions, access, crypto.CredentialBinding(c.ID, 1))
	if err != nil {
		return "", err
	}
	control := l.Keys().Named(raftfsm.KeyringControl)
	sealed, err := control.Seal(refresh, keyrings.SecretBinding(raftfsm.RefreshSecret(c.ID, 1), 1))
	if err != nil {
		return "", err
	}
	flow, now := fmt.Sprint("flow-", i), time.Now().UnixMilli()
	for _, command := range []raftfsm.Command{
		&raftfsm.PutFlow{Time: now, Sealed: sealed, Flow: raftfsm.Flow{
			ID: flow, Kind: raftfsm.FlowConnect, User: user, Upstream: u.Name, UpstreamIndex: u.BindingIndex, Issuer: at.Issuer,
			TokenURL: at.TokenURL,
			ClientID: u.ClientID, ExpireTime: now + time.Hour.Milliseconds(),
		}},
		&raftfsm.TakeFlow{Time: now, ID: flow, Attempt: raftfsm.Attempt{ID: flow, Node: l.ID()}},
		&raftfsm.ConnectCredential{Time: now, Flow: flow, Attempt: flow, Credential: c, RefreshToken: sealed},
	} {
		if _, err := g.apply(ctx, command); err != nil {
			return "", fmt.Errorf("%T: %w", command, err)
		}
	}
	return c.ID, nil
}

// forgetFlows purges the records of the OAuth flows that created the accounts. In production they expire long before the first refresh.
func (s storm) forgetFlows(ctx context.Context, g *group) error {
	_, err := g.apply(ctx, &raftfsm.Purge{Time: time.Now().Add(2 * time.Hour).UnixMilli()})
	return err
}
