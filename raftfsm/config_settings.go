package raftfsm

import (
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Settings holds the cluster-wide settings, which are the resource kind Cluster. There is at most one record.
type Settings struct {
	Meta   `cbor:"1,keyasint"`
	Name   string            `cbor:"2,keyasint"`
	Labels map[string]string `cbor:"3,keyasint,omitempty"`
	// PublicURL is the base URL, without a trailing slash, that identity providers, authorization servers and browsers use to reach the
	// gateway.
	PublicURL string `cbor:"4,keyasint,omitempty"`
	// Networks lists CIDR ranges that are treated as public when the gateway checks an address supplied by an outside party.
	Networks []string `cbor:"5,keyasint,omitempty"`
	// Registration lets MCP clients register themselves (RFC 7591).
	Registration bool `cbor:"6,keyasint,omitempty"`
	// ProtectedLabels lists the agent and upstream labels that only the admin roles security and owner may change. AnyLabel matches all.
	ProtectedLabels []string `cbor:"7,keyasint,omitempty"`
	// ProtectedUsers and UnprotectedUsers say that the document has protectedUsers as true and as false. Use View.ProtectsUsers.
	ProtectedUsers   bool `cbor:"8,keyasint,omitempty"`
	UnprotectedUsers bool `cbor:"34,keyasint,omitempty" since:"16"`
	// AccessTokenMillis is the lifetime of the access tokens that the gateway issues. 0 means the node's default.
	AccessTokenMillis int64 `cbor:"9,keyasint,omitempty"`
	// NoClientDocuments disables client ID metadata documents, so that MCP clients have to register.
	NoClientDocuments bool `cbor:"10,keyasint,omitempty"`
	// Methods lists, per upstream, the MCP extension methods that are forwarded if a policy permits them by name.
	Methods map[string][]string `cbor:"11,keyasint,omitempty"`
	// PodVoters is the voter count up to which pods that join with their service account token become voters. nil means the node's default.
	PodVoters *int `cbor:"12,keyasint,omitempty"`
	// SecretPaths lists, per upstream, the Vault paths at or below which the upstream may refer to secrets.
	SecretPaths map[string][]string `cbor:"13,keyasint,omitempty"`
	// PodRegions lists the regions in which pods may join as edges with their service account token. Empty means any region.
	PodRegions []string `cbor:"14,keyasint,omitempty"`
	// MCPURL is a second base URL, for MCP clients only. Its name may lead to any node, and every node may have a certificate for it.
	MCPURL string `cbor:"16,keyasint,omitempty"`
	// StaleMillis is the cluster-wide allowance (onStale): how long a node that is cut off from the leader keeps serving. 0 means none.
	StaleMillis int64 `cbor:"20,keyasint,omitempty"`
	// WebhookGeneration is the generation of the URL to which requests for approval are announced. The URL is stored as the Secret
	// ApprovalWebhookSecret. 0 means that there is no webhook.
	WebhookGeneration uint64 `cbor:"30,keyasint,omitempty"`
	// ApprovalWaitMillis is how long a call waits for its approval. 0 means the default.
	ApprovalWaitMillis int64 `cbor:"31,keyasint,omitempty" since:"10"`
	// AllowedOrigins lists the origins of the web apps that may call the MCP endpoints, as browsers send them in the Origin header.
	AllowedOrigins []string `cbor:"32,keyasint,omitempty" since:"14"`
	// EventWebhookGeneration is the generation of the Secret EventWebhookSecret, or 0 if there is no webhook for events.
	EventWebhookGeneration uint64 `cbor:"33,keyasint,omitempty" since:"14"`
	// NoAuditCopies stops the voters from copying the other nodes' audit logs. Use View.CopiesAuditLogs.
	NoAuditCopies bool `cbor:"35,keyasint,omitempty" since:"16"`
	// Description is free text for administrators.
	Description string `cbor:"60,keyasint,omitempty"`
}

// AnyLabel in ProtectedLabels matches every label.
const AnyLabel = "*"

// SettingsName is the name of the only Settings record.
const SettingsName = "default"

// PutSettings creates or replaces the settings. Webhook is the sealed URL, and is set only for a new WebhookGeneration.
type PutSettings struct {
	Time     int64    `cbor:"1,keyasint"`
	Settings Settings `cbor:"2,keyasint"`
	Expect   Expect   `cbor:"3,keyasint,omitempty"`
	Webhook  []byte   `cbor:"4,keyasint,omitempty"`
	// EventWebhook is likewise set only for a new EventWebhookGeneration.
	EventWebhook []byte `cbor:"5,keyasint,omitempty" since:"14"`
}

// DeleteSettings removes the settings.
type DeleteSettings struct {
	Name string `cbor:"1,keyasint"`
}

func (c *PutSettings) apply(tx *txn) (any, error) {
	if c.Settings.Name != SettingsName {
		return nil, ErrInvalid
	}
	old, ok := store.Get(tx.db, tableSettings, SettingsName)
	if !ok {
		old = new(Settings)
	}
	if err := updateSecret(tx, ApprovalWebhookSecret, old.WebhookGeneration, c.Settings.WebhookGeneration, c.Webhook); err != nil {
		return nil, err
	}
	if err := updateSecret(tx, EventWebhookSecret, old.EventWebhookGeneration, c.Settings.EventWebhookGeneration, c.EventWebhook); err != nil {
		return nil, err
	}
	dropOutdatedAnnounced(tx)
	return nil, replace(tx, tableSettings, SettingsName, &c.Settings, func(s *Settings) *Meta { return &s.Meta }, c.Time, c.Expect)
}

func (c *DeleteSettings) apply(tx *txn) (any, error) {
	if err := removeNamed(tx, tableSettings, c.Name); err != nil {
		return nil, err
	}
	deleteSecret(tx, ApprovalWebhookSecret)
	deleteSecret(tx, EventWebhookSecret)
	dropOutdatedAnnounced(tx)
	return nil, nil
}

// Settings returns the cluster-wide settings, if any have been stored.
func (v View) Settings() (*Settings, bool) {
	return store.Get(v.db, tableSettings, SettingsName)
}

// ProtectsUsers reports whether only the admin roles security and owner may open a way to a token with which an agent acts for a user.
func (v View) ProtectsUsers() bool {
	if s, ok := v.Settings(); ok && (s.ProtectedUsers || s.UnprotectedUsers) {
		return s.ProtectedUsers
	}
	return v.Has(FeatureProtectedUsers)
}

// CopiesAuditLogs reports whether every voter keeps a copy of every other node's audit log.
func (v View) CopiesAuditLogs() bool {
	s, ok := v.Settings()
	return v.Has(FeatureAuditCopies) && (!ok || !s.NoAuditCopies)
}

// WatchSettings fires when the settings change.
func (v View) WatchSettings() Watch { return watchTable(v, tableSettings) }

// MCPHost returns the host of Settings.MCPURL in lower case, or "" if there is none.
func (v View) MCPHost() string {
	s, ok := v.Settings()
	if !ok || s.MCPURL == "" {
		return ""
	}
	u, err := url.Parse(s.MCPURL)
	if err != nil {
		return ""
	}
	return strings.ToLower(u.Hostname())
}

// settings restores the settings even if a webhook's URL cannot be unsealed. It keeps the generation, so that the loss is noticed.
func (m *merge) settings() error {
	if s, ok := m.archive.Settings(); ok {
		if _, err := m.secret(ApprovalWebhookSecret, s.WebhookGeneration); err != nil {
			return err
		}
		if _, err := m.secret(EventWebhookSecret, s.EventWebhookGeneration); err != nil {
			return err
		}
	}
	return restoreAll[Settings](m)
}
