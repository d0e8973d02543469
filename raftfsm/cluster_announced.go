package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// EventWebhookSecret is the id of the URL to which failures, recoveries and changes of tools are posted.
const EventWebhookSecret = "webhook/events"

// Announced records what the webhook for events has been told, so that a new leader neither repeats nor misses an event. There is at most
// one record. A new URL or a restore drops it. It is not a part of Settings, because a post is not an edit of the configuration.
type Announced struct {
	// WebhookIndex is the ModifyIndex of the Secret that holds the URL. Earlier changes of tools are not announced.
	WebhookIndex uint64 `cbor:"1,keyasint"`
	// Failing holds, for each condition that was last announced as failing, the nodes on which it has failed.
	Failing map[string][]string `cbor:"2,keyasint,omitempty"`
	// Tools holds the last announcement of each upstream's tools.
	Tools map[string]ToolsAnnounced `cbor:"3,keyasint,omitempty"`
	// Expiring holds, for each upstream whose shared account was announced as expiring, the Credential.ConsentTime of that account.
	Expiring map[string]int64 `cbor:"4,keyasint,omitempty" since:"15"`
	// ExpiringClients holds, for each upstream, the announced ends of the registered clients of its accounts, in Unix milliseconds.
	ExpiringClients map[string][]int64 `cbor:"5,keyasint,omitempty" since:"16"`
}

// ToolsAnnounced says up to which log index an upstream's tools were announced, and when, in Unix milliseconds.
type ToolsAnnounced struct {
	Index uint64 `cbor:"1,keyasint"`
	Time  int64  `cbor:"2,keyasint"`
}

// PutAnnounced replaces Announced. It fails with ErrConflict if the URL has been replaced or removed since the post.
type PutAnnounced struct {
	Announced Announced `cbor:"1,keyasint"`
}

func (c *PutAnnounced) apply(tx *txn) (any, error) {
	if !c.Announced.isCurrent(tx.view()) {
		return nil, ErrConflict
	}
	put(tx, tableAnnounced, &c.Announced)
	return nil, nil
}

func (a *Announced) isCurrent(v View) bool {
	address, ok := v.Secret(EventWebhookSecret)
	return ok && address.ModifyIndex == a.WebhookIndex
}

// dropOutdatedAnnounced deletes the record of a URL that has been replaced or removed.
func dropOutdatedAnnounced(tx *txn) {
	if a, ok := tx.view().Announced(); ok && !a.isCurrent(tx.view()) {
		remove(tx, tableAnnounced, a)
	}
}

// Announced returns what the webhook for events has been told. There is no record until the webhook has accepted a post.
func (v View) Announced() (*Announced, bool) { return store.Get(v.db, tableAnnounced, soleRecord) }
