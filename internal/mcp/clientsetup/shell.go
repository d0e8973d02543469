package clientsetup

import "strings"

const alphanumeric = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

// quote quotes a word for the user's shell, if necessary.
func (g Gateway) quote(word string) string {
	plain := alphanumeric + "-_./:"
	if !g.Windows {
		plain += "@%+=,"
	}
	switch {
	case word != "" && strings.Trim(word, plain) == "":
		return word
	case g.Windows:
		return powerShellString(word)
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// powerShellString returns a verbatim string. PowerShell also ends one at a typographic quote, as in a folder named O’Neill.
func powerShellString(text string) string {
	return "'" + strings.NewReplacer("'", "''", "‘", "‘‘", "’", "’’", "‚", "‚‚", "‛", "‛‛").Replace(text) + "'"
}

// export returns the command that sets an environment variable for later commands.
func (g Gateway) export(name, value string) string {
	if g.Windows {
		return "$env:" + name + " = " + powerShellString(value)
	}
	return "export " + name + "=" + g.quote(value)
}

// exportToken returns the command that sets SALLYPORT_TOKEN for later commands.
func (g Gateway) exportToken() string {
	if g.Windows {
		return "$env:SALLYPORT_TOKEN = " + g.token()
	}
	return "export SALLYPORT_TOKEN=" + g.token()
}

// withToken returns a line that runs a command with SALLYPORT_TOKEN set.
func (g Gateway) withToken(command string) string {
	if g.Windows {
		return g.exportToken() + "; " + command
	}
	return "SALLYPORT_TOKEN=" + g.token() + " " + command
}

// token returns an expression that reads the token file, or a placeholder if there is none.
func (g Gateway) token() string {
	switch {
	case g.TokenFile == "" && g.Windows:
		return "'spt_...'"
	case g.TokenFile == "":
		return "spt_..."
	case g.Windows:
		return "(Get-Content -Raw -LiteralPath " + powerShellString(g.TokenFile) + ").Trim()"
	}
	return `"$(cat ` + g.quote(g.TokenFile) + `)"`
}
