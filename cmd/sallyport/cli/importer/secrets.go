package importer

import (
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/masking"
)

const secretWords = `key|token|secret|passw|passphrase|pwd|credential|auth|bearer|cookie|dsn|(?:\b|_)(?:pat|pass|pw|pin|otp)(?:\b|_)`

var (
	secretName = regexp.MustCompile(`(?i)` + secretWords)
	// namedValue matches a value with a secret's name, in a flag, a query, a header, JSON or a line for a shell.
	namedValue = regexp.MustCompile(
		`(?i)(?:(?:` + secretWords + `)[\w-]*(?:=|["'] *:|: )|(?:^| )--?[\w-]*(?:` + secretWords + `)[\w-]* )[ "']*([^\s"'&;,]+)`,
	)
	// secretValue matches the well-known forms of keys, and the password in a URL.
	secretValue = regexp.MustCompile(
		`\b(gh[pousr]_|github_pat_|glpat-|[sr]k[-_]|xox[a-z]-|AKIA|AIza|eyJ|ntn_|sbp_|hf_)[\w-]{12,}|(?i:bearer) \S|://[^/\s]*:[^/\s]+@`,
	)
	// loginFlag matches a user with a password, as curl takes them, but not a container's UID:GID.
	loginFlag = regexp.MustCompile(`(?:^| )(-u|--user|--login)[ =][^\s:]*[^\s:\d][^\s:]*:[^\s/]`)
	// passwordFlag matches a value of -p that is no port, path or package, which have neither capitals nor these signs.
	passwordFlag = regexp.MustCompile(`(?:^| )-p (?:[^\s/.~{-]\S*)?[A-Z!#%&*?]`)
	uuid         = regexp.MustCompile(`(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	// pinnedVersion matches the digest of an image and the commit of a repository, which look random.
	pinnedVersion = regexp.MustCompile(`@sha256:[0-9a-f]{64}\b|[\w.][@#][0-9a-f]{40}\b`)
	// identifierFlag matches the flags whose values look random, but only name something.
	identifierFlag = regexp.MustCompile(`(?i)^--(project|tenant|team|org|organization|workspace|subscription|account|client)[-_](id|ref)[= ]`)

	switchValue = regexp.MustCompile(`(?i)^(true|false|yes|no|on|off|0|1|none|debug|info|warn|warning|error)$`)
	numberValue = regexp.MustCompile(`^\d{1,6}$`)
	pathValue   = regexp.MustCompile(`^(~|\.{0,2}|\{(home|tmp|work)\})(/[\w .@{}/-]*)?$`)
	// plainURL matches a URL that has no room for a secret: no user, no query, and only short words or a database's name in its path.
	plainURL = regexp.MustCompile(
		`^((https?|wss?)://[\w.:-]+(/[a-z]{0,12}\d?)*|(postgres(ql)?|mysql|mongodb(\+srv)?|rediss?|bolt|neo4j(\+s)?)://[\w.:-]+(/\w*)?)$`,
	)
	// settingName matches the names of variables that select a place, an account or a behaviour, and plainWords matches their values.
	settingName = regexp.MustCompile(
		`(?i)((^|[_-]|^PG)(region|zone|location|host(name)?|domain|site|env(ironment)?|profile|project|org(anization)?|workspace|owner|` +
			`repo(sitory)?|branch|model|provider|user(name)?|email|database|dbname|schema|warehouse|catalog|dataset|table|collection|index|` +
			`bucket|namespace|cluster|role|name|(ssl)?mode|level|format|transport|version|lang(uage)?|locale|timezone|tz|tool(set)?s|` +
			`(team|project|tenant|org|organization|workspace|subscription|account|client)[_-]id)|_db)$`,
	)
	plainWords = regexp.MustCompile(`^[\w.@/-]{1,64}(:\d{1,5})?(, ?[\w.@/-]{1,64})*$`)
	limitName  = regexp.MustCompile(`(?i)max_.*tokens$|_(timeout|ttl|limit|port)$`)
)

// isSetting reports whether a variable is plainly no secret. The gateway masks secrets in responses, so a server's base URL or a database's
// name must not become one. In doubt it returns false, which keeps the value out of the host's file.
func isSetting(name, value string) bool {
	switch {
	case switchValue.MatchString(value), numberValue.MatchString(value) && limitName.MatchString(name):
		return true
	case isSecretName(name):
		return false
	case settingName.MatchString(name) && strings.HasSuffix(strings.ToLower(name), "id") && uuid.FindString(value) == value:
		return true
	}
	isPlain := isPlainValue(value) || plainURL.MatchString(value) || (settingName.MatchString(name) && plainWords.MatchString(value))
	return isPlain && !couldBeSecret(value)
}

func isPlainValue(value string) bool {
	return switchValue.MatchString(value) || numberValue.MatchString(value) || pathValue.MatchString(value)
}

// isSecretName includes webhooks, whose URL is their key.
func isSecretName(name string) bool {
	return secretName.MatchString(name) || masking.IsSecretName(name) || strings.Contains(strings.ToLower(name), "hook")
}

// couldBeSecret reports whether a text has the form of a key, or contains one.
func couldBeSecret(text string) bool {
	return secretValue.MatchString(text) || masking.LooksRandom(pinnedVersion.ReplaceAllString(text, ""))
}

// holdsSecret guesses whether an argument holds a secret, from its form and from the flag before it.
func holdsSecret(word, previous string) bool {
	if strings.HasPrefix(previous, "-") && !strings.Contains(previous, "=") {
		word = previous + " " + word
	}
	// JSON in an argument is often quoted once more for a shell, or escaped for a URL.
	word = strings.ReplaceAll(word, `\`, "")
	if decoded, err := url.PathUnescape(word); err == nil && !secretValue.MatchString(word) {
		word = decoded
	}
	isLogin := loginFlag.MatchString(word) || passwordFlag.MatchString(word)
	if isLogin || secretValue.MatchString(word) || (couldBeSecret(word) && !identifierFlag.MatchString(word)) {
		return true
	}
	return slices.ContainsFunc(namedValue.FindAllStringSubmatch(word, -1), func(match []string) bool {
		return !isPlainValue(match[1]) && !strings.HasPrefix(match[1], "--")
	})
}
