package wire

import "time"

// ListKeyring is the state of the keyrings and of the CA. Do not rename it: generated clients use the name.
type ListKeyring struct {
	Items     []*Keyring  `json:"items" nullable:"false"`
	Authority *CARotation `json:"authority,omitempty"`
	// CAFingerprint is the SHA-256 of the file ca.pem, in hex.
	CAFingerprint string `json:"caFingerprint,omitempty"`
}

// Keyring describes a keyring. It never contains key material.
type Keyring struct {
	Name    string   `json:"name"`
	Keys    []Key    `json:"keys" nullable:"false" doc:"Oldest first."`
	Holders []string `json:"holders" nullable:"false" doc:"The nodes that hold the keyring."`
	Missing []string `json:"missing,omitempty" nullable:"false" doc:"Nodes that have yet to receive the keyring."`
	Step    string   `json:"step,omitempty" enum:",add-key,distribute,reseal,retire" doc:"The current rotation step, if any."`
	Blocked string   `json:"blocked,omitempty" doc:"Why the rotation cannot continue."`
	Exposed int      `json:"exposed,omitempty" doc:"The number of values that a removed node could have read."`
}

// Key describes one key of a keyring.
type Key struct {
	ID      uint32    `json:"id"`
	Primary bool      `json:"primary"`
	Since   time.Time `json:"since"`
	Values  int       `json:"values" doc:"The number of values sealed with this key."`
}

// CARotation is the progress of replacing the cluster's certificate authority (CA).
type CARotation struct {
	Step      string    `json:"step" enum:"settled,announced,switched"`
	Next      string    `json:"next" doc:"Instructions for the next step."`
	NotBefore time.Time `json:"notBefore,omitzero" required:"false" doc:"Before this time, the next step needs force."`
	Waiting   []string  `json:"waiting,omitempty" nullable:"false" doc:"Nodes that have no certificate from the new CA yet."`
}

// PathRewrap is the path of the operation that moves a node's key-encryption key to a key management service or a file.
const PathRewrap = "/v1/keys/rewrap"

// RewrapRequest names the new location of the key-encryption key.
type RewrapRequest struct {
	Key string `json:"key" minLength:"1" maxLength:"2048" doc:"The URL of a key management service, or a path on the node's machine."`
}
