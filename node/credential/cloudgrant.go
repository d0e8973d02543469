package credential

import (
	"context"

	"github.com/sallyport-gateway/sallyport/node/credential/cloud"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// fetchFromCloud obtains the credential of a cloud grant on the leader. issuer is always empty, because nothing is discovered.
func (m *Manager) fetchFromCloud(ctx context.Context, u *raftfsm.Upstream) (got tokenclient.Response, issuer string, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	client, err := m.authServerClients.of(m.store.Read(), u)
	if err != nil {
		return tokenclient.Response{}, "", err
	}
	stored, err := m.configuredClient(u, "")
	if err != nil {
		return tokenclient.Response{}, "", err
	}
	got, err = cloud.Exchange{
		Upstream: u, Transport: client.Transport(), Key: stored.Secret, Assert: m.assert,
		BeforeSend: func() error { return m.mayUse(ctx, u.Name, raftfsm.CredentialID(u.Name, raftfsm.SubjectGateway)) },
	}.Token(ctx)
	return got, "", err
}
