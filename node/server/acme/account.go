package acme

import (
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"fmt"

	"github.com/mholt/acmez/v3/acme"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// account returns the cluster's ACME account, after registering it or updating its contact address if necessary.
func (i *Issuer) account(ctx context.Context) (acme.Account, error) {
	private, err := i.accountKey(ctx)
	if err != nil {
		return acme.Account{}, fmt.Errorf("get the ACME account key: %w", err)
	}
	parsed, _ := x509.ParsePKCS8PrivateKey(private.Expose())
	key, ok := parsed.(*ecdsa.PrivateKey) // acmez encodes ECDSA signatures for JWS only with this type
	if !ok {
		return acme.Account{}, errors.New("the ACME account key is not an ECDSA key")
	}
	account := acme.Account{PrivateKey: key, Contact: []string{"mailto:" + i.Email}}
	if record, ok := i.Store.Read().ACMEAccount(i.Directory); ok && record.URL != "" {
		account.Location = record.URL
		if record.Email == i.Email {
			return account, nil
		}
		if _, err := i.server.UpdateAccount(ctx, account); err != nil {
			i.Log.Warn("the contact of the ACME account cannot be changed", "error", err)
			return account, nil // an outdated contact must not block renewals
		}
	} else if account, err = i.register(ctx, account); err != nil {
		return account, fmt.Errorf("register the ACME account: %w", err)
	}
	return account, i.saveAccount(ctx, account.Location)
}

func (i *Issuer) saveAccount(ctx context.Context, url string) error {
	_, err := i.Store.Apply(ctx, &raftfsm.PutACMEAccount{Account: raftfsm.ACMEAccount{Directory: i.Directory, URL: url, Email: i.Email}})
	return err
}

// register creates the account. It is idempotent, because the server returns the existing account for a known key.
func (i *Issuer) register(ctx context.Context, account acme.Account) (acme.Account, error) {
	account.TermsOfServiceAgreed = true
	if i.EABKeyID != "" {
		binding := acme.EAB{KeyID: i.EABKeyID, MACKey: i.server.eabKey.ExposeString()}
		if err := account.SetExternalAccountBinding(ctx, i.server.Client, binding); err != nil {
			return account, err
		}
	}
	account, err := i.server.NewAccount(ctx, account)
	if err == nil {
		i.Log.Info("registered an ACME account", "account", account.Location)
	}
	return account, err
}

// accountKey returns the account's private key, generating one if needed. A new key is committed before the server sees it, because an
// external account binding may be usable for only one key.
func (i *Issuer) accountKey(ctx context.Context) (private crypto.Secret, err error) {
	id := raftfsm.ACMESecret(i.Directory)
	binding := keyrings.SecretBinding(id, 1)
	if s, ok := i.Store.Read().Secret(id); ok {
		return i.Control.Open(s.Sealed, binding)
	}
	if private, err = newKey(); err != nil {
		return private, err
	}
	sealed, err := i.Control.Seal(private, binding)
	if err == nil {
		_, err = i.Store.Apply(ctx, &raftfsm.PutACMEAccount{Account: raftfsm.ACMEAccount{Directory: i.Directory}, Key: sealed})
	}
	return private, err
}
