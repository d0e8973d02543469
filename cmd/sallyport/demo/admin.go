package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/mcpserver"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

func (s *environment) templateValues() templateValues {
	return templateValues{
		Issuer: s.provider.Issuer(), ClientID: oauthClient, SecretFile: secretFile, DirectoryFile: directoryFile,
		AccountingURL: s.accounting.URL(), AccountingScope: mcpserver.AccountingScope,
		CRMURL: s.crm.URL(), CRMScope: mcpserver.CRMScope,
		CalendarURL: s.calendar.URL(), CalendarScope: mcpserver.CalendarScope,
		NotesURL: s.notes.url, NotesKeyFile: notesKeyFile,
		ShippingURL: s.shipping.url, ShippingKeyFile: shippingKeyFile, ShippingDescriptionFile: shippingDescriptionFile,
		PublicURL: s.first().URL(),
	}
}

// provision applies the demo's resources, as `sallyport apply` does.
func (s *environment) provision(ctx context.Context) error {
	text, err := resources(s.templateValues())
	if err != nil {
		return err
	}
	if err := s.write(permitFile, permitDocument); err != nil {
		return err
	}
	return s.Apply(ctx, resourcesFile, text)
}

// Apply saves YAML documents as a file in the demo's directory, and applies them.
func (s *environment) Apply(ctx context.Context, file, text string) error {
	if err := s.write(file, text); err != nil {
		return err
	}
	documents, err := manifest.ParseYAML(file, []byte(text))
	if err != nil {
		return err
	}
	sources := manifest.Sources{
		Env:      func(string) (string, bool) { return "", false },
		ReadFile: func(name string) ([]byte, error) { return os.ReadFile(filepath.Join(s.dir, name)) },
	}
	for _, d := range documents {
		if err := manifest.Resolve(d.Resource, sources); err != nil {
			return d.Locate(err)
		}
		if _, err := s.admin.Put(ctx, d.Resource, client.PutOptions{}); err != nil {
			return fmt.Errorf("apply %s: %w", d.At, err)
		}
	}
	return nil
}

// newAgent issues a gateway token and returns an agent that uses it. If user is set, the agent acts for that user.
func (s *environment) newAgent(ctx context.Context, name, user string) (agent, error) {
	issued, err := s.admin.IssueToken(ctx, wire.TokenRequest{Agent: name, User: user, TTL: manifest.Duration(24 * time.Hour)})
	if err != nil {
		return agent{}, fmt.Errorf("issue a token for %s: %w", name, err)
	}
	return agent{
		name: name, user: user, token: crypto.SecretString(issued.Text), tokenID: issued.ID,
		gateway: s.first().URL(), http: s.network,
	}, nil
}

// Revoke revokes a gateway token through the admin API.
func (s *environment) Revoke(ctx context.Context, tokenID string) error {
	_, err := s.admin.Revoke(ctx, wire.RevocationRequest{Kind: "token", ID: tokenID, Reason: "shown in the demo"})
	return err
}

var errNoRecord = errors.New("the audit log has no such record")

// Audit waits for an audit record that matches q. It polls, because a call's outcome is recorded after the caller has received the
// response.
func (s *environment) Audit(ctx context.Context, q client.AuditQuery) (wire.AuditRecord, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, waitTimeout, errNoRecord)
	defer cancel()
	for range retry.Poll(ctx, auditPause) {
		found, err := s.admin.SearchAudit(ctx, q)
		switch {
		case len(found.Records) > 0:
			return found.Records[len(found.Records)-1], nil
		case err != nil && ctx.Err() == nil:
			return wire.AuditRecord{}, fmt.Errorf("search the audit log: %w", err)
		}
	}
	return wire.AuditRecord{}, context.Cause(ctx)
}

// NextGeneration waits until a credential's generation (version) is greater than after, which shows that it has a new token.
func (s *environment) NextGeneration(ctx context.Context, credential string, after uint64) error {
	ctx, cancel := context.WithTimeoutCause(ctx, waitTimeout, fmt.Errorf("credential %s was not renewed within %s", credential, waitTimeout))
	defer cancel()
	for range retry.Poll(ctx, renewalPause) {
		found, err := s.admin.Credentials(ctx, client.CredentialQuery{})
		for _, c := range found {
			if c.ID == credential && c.Generation > after {
				return nil
			}
		}
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("list the credentials: %w", err)
		}
	}
	return context.Cause(ctx)
}
