package userpages

import (
	"crypto/sha256"
	"fmt"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/mcp/clientsetup"
)

// authorityFile is the name under which users keep the cluster's CA certificates in their home folder.
const authorityFile = "sallyport-ca.pem"

// authorityOffer is the step of the setup page in which a user gets the cluster's CA.
type authorityOffer struct {
	File string
	// Command prints Fingerprint on the user's computer.
	Command, Fingerprint string
	// Without is the same page for a computer that already trusts the gateway.
	Without string
}

// offerAuthority returns nil if apps need no CA file.
func (c *Handler) offerAuthority(r *http.Request, isWindows bool) *authorityOffer {
	cluster, ok := c.store.Read().Cluster()
	if !ok || !c.usesClusterCA || r.FormValue("trust") == "system" {
		return nil
	}
	query := r.URL.Query()
	query.Set("trust", "system")
	offer := &authorityOffer{
		File: authorityFile, Command: "openssl dgst -sha256 ~/" + authorityFile,
		Fingerprint: fmt.Sprintf("%x", sha256.Sum256(cluster.Trusted())), Without: PathServers + "?" + query.Encode(),
	}
	if isWindows {
		offer.Command = `(Get-FileHash "$HOME\` + authorityFile + `").Hash.ToLower()`
	}
	return offer
}

func (c *Handler) downloadAuthority(w http.ResponseWriter, r *http.Request) {
	cluster, ok := c.store.Read().Cluster()
	if !ok || !c.usesClusterCA {
		http.NotFound(w, r)
		return
	}
	// With a certificate's media type, some browsers offer to trust the file for every site.
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", `attachment; filename="`+authorityFile+`"`)
	_, _ = w.Write(cluster.Trusted()) // fails only if the browser has disconnected
}

// trustAuthority returns a client's settings for a user who has saved authorityFile. The CA can sign for any name, so the settings let
// only that one program trust it. They cannot hold the file's full path, which the gateway does not know.
func trustAuthority(client clientsetup.Named, g clientsetup.Gateway) (clientsetup.Settings, error) {
	switch client.Client {
	case "claude", "gemini", "opencode":
		return withCAVariable(client, "NODE_EXTRA_CA_CERTS", g.Windows), nil
	case "codex":
		return withCAVariable(client, "CODEX_CA_CERTIFICATE", g.Windows), nil
	}
	if client.IsSample {
		g.Authority = authorityFile
		s, err := clientsetup.For(client.Client, g)
		s.Notes = append(s.Notes, "Copy "+authorityFile+" to the folder in which you run the program.")
		return s, err
	}
	// Without registration, editors get `sallyport connect`, which expands the tilde.
	g.Authority, g.Registration = "~/"+authorityFile, false
	return clientsetup.For(client.Client, g)
}

// withCAVariable makes the commands of a terminal program run with a variable that names authorityFile.
func withCAVariable(client clientsetup.Named, variable string, isWindows bool) clientsetup.Settings {
	line := fmt.Sprintf(`function %s { %s="$HOME/%s" command %[1]s "$@"; }`, client.Client, variable, authorityFile)
	note := "Add the first line to your shell profile: " + client.Title + " needs it whenever it starts."
	if isWindows {
		line = fmt.Sprintf(`$env:%s = "$HOME\%s"`, variable, authorityFile)
		note = "Run the first line in each window in which you start " + client.Title + ", and use that window for nothing else."
	}
	s := client.Settings
	s.Text = line + "\n" + s.Text
	s.Notes = append(s.Notes, note)
	return s
}
