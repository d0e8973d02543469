package config

import (
	"errors"
	"fmt"
	"net/mail"
	"net/url"

	"github.com/spf13/pflag"
)

const letsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"

// ACME configures how a node obtains its client-facing certificate from an ACME server.
type ACME struct {
	// Email is the account's contact address. If it is empty, ACME is off.
	Email     string
	Directory string
	// CACert is a PEM file with the roots for the ACME server's own HTTPS certificate. Empty means the system roots.
	CACert string
	// EABKeyID and the key in EABKeyFile link the ACME account to an existing account at the CA (external account binding, RFC 8555).
	EABKeyID   string
	EABKeyFile string
	// HTTPListen is the address that serves HTTP-01 challenges. If it is empty, TLS-ALPN-01 is used.
	HTTPListen string
}

func (a *ACME) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(&a.Email, "acme", a.Email, "get the certificate by ACME, with contact `EMAIL`; accepts the server's terms of service")
	flags.StringVar(&a.Directory, "acme-directory", a.Directory, "ACME directory URL, the same on all nodes (default: Let's Encrypt)")
	flags.Lookup("acme-directory").DefValue = "" // hide the default in the help text, because the URL is too wide
	flags.StringVar(&a.CACert, "acme-ca-cert", a.CACert, "PEM file with the roots to trust for --acme-directory (default: the system's)")
	flags.StringVar(&a.EABKeyID, "acme-eab-key-id", a.EABKeyID, "key id for ACME external account binding")
	flags.StringVar(&a.EABKeyFile, "acme-eab-key-file", a.EABKeyFile, "file with the HMAC key for --acme-eab-key-id, in base64url")
	flags.StringVar(
		&a.HTTPListen, "acme-http-listen", a.HTTPListen, "address for HTTP-01 challenges, such as :80 (default: TLS-ALPN-01 on --listen)",
	)
}

func (n Node) validateACME() error {
	a := n.ACME
	if a.Email == "" {
		hasCustomDirectory := a.Directory != "" && a.Directory != letsEncrypt
		if a.CACert != "" || a.EABKeyID != "" || a.EABKeyFile != "" || hasCustomDirectory {
			return errors.New("an ACME server is configured but acme is not set: give it the email address of the account")
		}
		return nil
	}
	var found []error
	if address, err := mail.ParseAddress(a.Email); err != nil || address.Address != a.Email {
		found = append(found, fmt.Errorf("acme %q: is not an email address, such as ops@example.com", a.Email))
	}
	if u, err := url.Parse(a.Directory); err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil {
		found = append(found, fmt.Errorf("acme-directory: is not an https URL without credentials, such as %s", letsEncrypt))
	}
	if (a.EABKeyID == "") != (a.EABKeyFile == "") {
		found = append(found, errors.New("only one of acme-eab-key-id and acme-eab-key-file is set: give both"))
	}
	if n.TLSCert != "" {
		found = append(found, errors.New("acme and tls-cert are both set: choose one source for the certificate"))
	}
	return errors.Join(found...)
}
