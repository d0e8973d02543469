package demo

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// showDeactivation shows that deactivating a user stops the agents that act for them.
func (t *tour) showDeactivation(ctx context.Context) error {
	before, began := t.calendar.Calls(), time.Now()
	if err := t.people.Leave(ctx, ada); err != nil {
		return fmt.Errorf("deactivate Ada: %w", err)
	}
	t.screen.block(
		"sent",
		fmt.Sprintf("the company's directory deactivates Ada by SCIM; all nodes confirmed in %s", milliseconds(time.Since(began))),
	)
	got, err := t.call(ctx, t.assistant, toolCall("calendar", "list_appointments", map[string]any{}))
	if err != nil {
		return err
	}
	t.screen.check(
		got.status == http.StatusUnauthorized && t.calendar.Calls() == before, "Assistant's next call was refused, and never reached calendar",
	)
	return nil
}

// createSCIMToken generates the token with which the company's directory authenticates to the SCIM endpoint.
func (s *environment) createSCIMToken(context.Context) error {
	s.scimToken = crypto.SecretString(rand.Text() + rand.Text())
	return s.write(directoryFile, s.scimToken.ExposeString()+"\n")
}

// Leave makes a user leave the company. Like a company's directory, it provisions the user by SCIM (RFC 7644) and then deactivates them.
func (s *environment) Leave(ctx context.Context, person string) error {
	created, err := s.sendSCIM(ctx, http.MethodPost, "/Users", map[string]any{"userName": person, "externalId": person, "active": true})
	if err != nil {
		return err
	}
	_, err = s.sendSCIM(ctx, http.MethodPatch, "/Users/"+created, map[string]any{
		"schemas":    []string{"urn:ietf:params:scim:api:messages:2.0:PatchOp"},
		"Operations": []map[string]any{{"op": "replace", "path": "active", "value": false}},
	})
	return err
}

// sendSCIM sends a SCIM request, and returns the id of the user or group in the response.
func (s *environment) sendSCIM(ctx context.Context, method, path string, body any) (id string, err error) {
	text, err := json.Marshal(body)
	if err != nil {
		return "", fmt.Errorf("encode a SCIM request: %w", err)
	}
	path = "/idp/" + identityProvider + "/scim/v2" + path
	r, err := http.NewRequestWithContext(ctx, method, s.first().URL()+path, strings.NewReader(string(text)))
	if err != nil {
		return "", fmt.Errorf("build a SCIM request: %w", err)
	}
	r.Header.Set("Authorization", "Bearer "+s.scimToken.ExposeString())
	r.Header.Set("Content-Type", "application/scim+json")
	resp, err := s.network.RoundTrip(r)
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", method, path, err)
	}
	defer resp.Body.Close()
	var answer struct{ ID, Detail string }
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxResponse)).Decode(&answer); err != nil {
		return "", fmt.Errorf("%s %s: status %d: %w", method, path, resp.StatusCode, err)
	}
	if resp.StatusCode > http.StatusCreated {
		return "", fmt.Errorf("%s %s: status %d: %s", method, path, resp.StatusCode, answer.Detail)
	}
	return answer.ID, nil
}
