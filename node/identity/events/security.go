package events

import (
	"context"
	"errors"
	"io"
	"maps"
	"mime"
	"net/http"
	"slices"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// eventReplayWindow is how long an event's jti is stored to detect duplicates. Transmitters retry an event for days until it is
// acknowledged. No event is refused for its age, because the access that it revokes may still exist.
const eventReplayWindow = 7 * 24 * time.Hour

// openIDEvents is the prefix of all event types that the gateway understands.
const openIDEvents = "https://schemas.openid.net/secevent/"

// Events serves POST /idp/{name}/events: security event tokens (RFC 8417) that are pushed (RFC 8935), as in the Shared Signals Framework
// 1.0.
func (s *Server) Events(w http.ResponseWriter, r *http.Request) {
	s.serve(w, r, s.receive, http.StatusAccepted, protocol{
		name: "events", codeKey: "err", reasonKey: "description",
		failure: refusal{
			status: http.StatusServiceUnavailable, code: "temporarily_unavailable", reason: "the event is not confirmed on every node: retry it",
		},
	})
}

func (s *Server) receive(w http.ResponseWriter, r *http.Request, p *raftfsm.IdentityProvider) error {
	if kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || kind != "application/secevent+jwt" {
		return refuse(http.StatusBadRequest, "invalid_request", "the Content-Type must be application/secevent+jwt")
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	if err != nil {
		return refuse(http.StatusBadRequest, "invalid_request", "the body cannot be read, or is larger than %d bytes", maxBodyBytes)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), endTimeout)
	defer cancel()
	raw := strings.TrimSpace(string(body))
	t, err := s.config.Verifier.VerifyEvent(ctx, p, raw)
	if errors.Is(err, issuer.ErrToken) {
		code := "authentication_failed"
		if from := issuer.IssuerOf(raw); from == "" {
			code = "invalid_request"
		} else if from != p.Issuer && from != p.EventIssuer {
			code = "invalid_issuer"
		}
		return refuse(http.StatusBadRequest, code, "%v", err)
	}
	if err != nil {
		return err
	}
	list, err := s.read(p, t)
	if err != nil {
		return err
	}
	mark := markOf("event", p.Name, t.ID)
	if s.replays.has(mark) {
		return nil // a duplicate: the transmitter missed the acknowledgement
	}
	for _, e := range list {
		if err := s.applyEvent(ctx, p, t, e); err != nil {
			return err
		}
	}
	if err := s.replays.set(ctx, mark, s.config.Now().Add(eventReplayWindow)); err != nil && !errors.Is(err, raftfsm.ErrUsed) {
		return err
	}
	return nil
}

// event is one member of the claim "events".
type event struct {
	kind string // the event type URI
	eventPayload
}

type eventPayload struct {
	// Subject is where drafts of the Shared Signals Framework name the affected user. The final version uses the token's sub_id claim.
	Subject         jsontext.Value `json:"subject"`
	ChangeType      string         `json:"change_type"`
	CredentialType  string         `json:"credential_type"`
	ChangeDirection string         `json:"change_direction"`
	Timestamp       float64        `json:"event_timestamp"`
	Initiator       string         `json:"initiating_entity"` // who caused the event: admin, user, policy or system
	// Reason is why an account was disabled. Other events may give this member any type.
	Reason any `json:"reason"`
}

// read checks that t is a security event token addressed to this gateway, and returns its events.
func (s *Server) read(p *raftfsm.IdentityProvider, t *issuer.Token) ([]event, error) {
	if t.Type != "" && t.Type != "jwt" && t.Type != "secevent+jwt" {
		return nil, refuse(http.StatusBadRequest, "invalid_request", "the token's typ must be secevent+jwt, JWT or absent")
	}
	if t.ID == "" || t.Issued.IsZero() {
		return nil, refuse(http.StatusBadRequest, "invalid_request", "the token lacks jti or iat")
	}
	audiences := p.EventAudiences
	if len(audiences) == 0 {
		audiences = append([]string{p.ClientID, s.endpoint(p, "events")}, p.Audiences...)
	}
	if !slices.ContainsFunc(t.Audience, func(a string) bool { return a != "" && slices.Contains(audiences, a) }) {
		return nil, refuse(
			http.StatusBadRequest, "invalid_audience", "the token's aud is not accepted: add it to spec.events.audiences if it is correct",
		)
	}
	var payloads map[string]jsontext.Value
	if err := jsonv2.Unmarshal(t.Claims["events"], &payloads); err != nil || len(payloads) == 0 {
		return nil, refuse(http.StatusBadRequest, "invalid_request", "the token has no events")
	}
	var list []event
	for _, kind := range slices.Sorted(maps.Keys(payloads)) {
		e := event{kind: kind}
		// Events outside the OpenID namespace may use the same member names with other types, so they are not decoded.
		if strings.HasPrefix(kind, openIDEvents) && jsonv2.Unmarshal(payloads[kind], &e.eventPayload) != nil {
			return nil, refuse(http.StatusBadRequest, "invalid_request", "an event's payload does not match its specification")
		}
		list = append(list, e)
	}
	return list, nil
}

func (s *Server) endpoint(p *raftfsm.IdentityProvider, name string) string {
	return s.config.PublicURL() + "/idp/" + p.Name + "/" + name
}

// time returns when the event happened, but no later than the token's iat. The standard uses seconds, and Okta sends milliseconds.
func (e event) time(t *issuer.Token) time.Time {
	const firstMilliseconds = 1e11 // larger timestamps must be milliseconds: as seconds, this is the year 5138
	at := time.UnixMilli(int64(e.Timestamp))
	if e.Timestamp < firstMilliseconds {
		at = time.Unix(int64(e.Timestamp), 0)
	}
	if e.Timestamp <= 0 || at.After(t.Issued) {
		return t.Issued
	}
	return at
}
