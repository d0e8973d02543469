package useraccess

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/web/userpages"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An invitation proves that the policies let an agent use an upstream for a user. The connect page could not find that out by itself,
// because the permit may depend on groups or claims that only the caller's token has.
//
// The sealed text is the expiry in Unix seconds, a digest of the user's id and the agent's name. The user is not part of the binding,
// because the page of a failed sign-in needs the agent without knowing the user.
const (
	// invitationLifetime bounds how long a link admits a user who has lost the permit.
	invitationLifetime = 24 * time.Hour
	expiryBytes        = 8
	userDigestBytes    = 16
)

// sealer is the keyring of invitations.
type sealer interface {
	Seal(crypto.Secret, crypto.Binding) ([]byte, error)
	Open([]byte, crypto.Binding) (crypto.Secret, error)
}

// invitations seals and opens the invitations for one upstream.
type invitations struct {
	keys     sealer
	upstream string
	now      time.Time
}

func (a Access) invitationsFor(upstream string) invitations {
	return invitations{keys: a.Cluster.Keys().Named(raftfsm.KeyringSession), upstream: upstream, now: time.Now()}
}

func (a Access) invite(caller identity.Caller, upstream string) string {
	text, err := a.invitationsFor(upstream).seal(caller.UserID(), caller.Agent.Name)
	if err != nil {
		a.Logger.Warn("a connect link lacks its invitation, so its page may refuse the user",
			"user", caller.UserID(), "upstream", upstream, "error", err)
	}
	return text
}

// OpenInvitation implements userpages.Access.
func (a Access) OpenInvitation(user, upstream, text string) userpages.Invitation {
	return a.invitationsFor(upstream).open(user, text)
}

func (i invitations) seal(user, agent string) (string, error) {
	expiry := binary.BigEndian.AppendUint64(nil, uint64(i.now.Add(invitationLifetime).Unix()))
	sealed, err := i.keys.Seal(crypto.SecretString(string(slices.Concat(expiry, userDigest(user)))+agent), i.binding())
	return base64.RawURLEncoding.EncodeToString(sealed), err
}

func (i invitations) open(user, text string) userpages.Invitation {
	sealed, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return userpages.Invitation{}
	}
	// The format of 0.4.0 and older has no expiry, so it would be valid for ever.
	if _, err := i.keys.Open(sealed, i.earlierBinding(user)); err == nil {
		return userpages.Invitation{IsForUser: true, IsExpired: true}
	}
	opened, err := i.keys.Open(sealed, i.binding())
	content := opened.Expose()
	if err != nil || len(content) < expiryBytes+userDigestBytes {
		return userpages.Invitation{}
	}
	expiry, rest := int64(binary.BigEndian.Uint64(content)), content[expiryBytes:]
	return userpages.Invitation{
		Agent: string(rest[userDigestBytes:]), IsForUser: bytes.Equal(rest[:userDigestBytes], userDigest(user)),
		IsExpired: i.now.Unix() > expiry,
	}
}

func (i invitations) binding() crypto.Binding {
	return crypto.Binding{Kind: "expiring invitation", ID: i.upstream}
}

func (i invitations) earlierBinding(user string) crypto.Binding {
	return crypto.Binding{Kind: "invitation", ID: raftfsm.CredentialID(i.upstream, raftfsm.UserSubject(user))}
}

// userDigest keeps links short, however long the user's id is.
func userDigest(user string) []byte {
	sum := sha256.Sum256([]byte(user))
	return sum[:userDigestBytes]
}
