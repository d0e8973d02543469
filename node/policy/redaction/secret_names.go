package redaction

import (
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// secretKind is what a name says about its value.
type secretKind int

const (
	notSecret          secretKind = iota
	passwordKind                  // a person may have chosen the value, so it can be any text
	likelyPasswordKind            // as passwordKind, but the name may also be that of a test, or of a form's field with its label
	keyKind                       // a program has generated the value
	headerKind                    // a scheme such as Basic precedes a key
)

// secretKindOf classifies a name by its last words, which a stage or a number may follow. Alone, "key", "token" and "secret" are
// ambiguous: they also name the keys of maps, cursors and Kubernetes resources.
func secretKindOf(name string) secretKind {
	if len(name) < len("Pwd") {
		return notSecret
	}
	if kind := secretKindOfEnding(name); kind != notSecret || len(name) <= len("passwd") {
		return kind
	}
	bare := withoutNumber(withoutStage(withoutNumber(name)))
	if len(bare) == len(name) || len(bare) < len("passwd") {
		return notSecret
	}
	if kind := secretKindOfEnding(bare); kind != passwordKind || isInCapitals(name) {
		return kind
	}
	return likelyPasswordKind
}

// weakened returns the kind of a value that is one level below its name.
func (kind secretKind) weakened() secretKind {
	if kind == passwordKind {
		return likelyPasswordKind
	}
	return kind
}

// withoutNumber removes the number from a name such as API_KEY_2 or API_KEY_V2.
func withoutNumber(name string) string {
	const mostDigits = 2
	end := len(name)
	for end > max(0, len(name)-mostDigits) && textscan.IsDigit(name[end-1]) {
		end--
	}
	if end == len(name) {
		return name
	}
	return strings.TrimRight(strings.TrimSuffix(name[:end], "V"), "_-")
}

// withoutStage removes the stage from a name such as DB_PASSWORD_PROD or apiKeyStaging.
func withoutStage(name string) string {
	const shortestName, shortestStage, longestStage = len("passwd"), len("qa"), len("development")
	for at := len(name) - shortestStage; at >= max(shortestName, len(name)-longestStage); at-- {
		isAfterSeparator := name[at-1] == '_' || name[at-1] == '-'
		if !isAfterSeparator && (!textscan.IsCapital(name[at]) || textscan.IsCapital(name[at-1])) {
			continue
		}
		if !isStage(name[at:]) {
			return name
		}
		return strings.TrimRight(name[:at], "_-")
	}
	return name
}

func isStage(word string) bool {
	for _, stage := range [...]string{
		"prod", "production", "prd", "live", "preprod", "stage", "staging", "stg", "uat", "qa", "test", "sandbox", "dev", "development", "local",
	} {
		if len(word) == len(stage) && strings.EqualFold(word, stage) {
			return true
		}
	}
	return false
}

func secretKindOfEnding(name string) secretKind {
	var isPassword, isKey bool
	lastLetters := [2]byte{name[len(name)-2] | lowerCaseBit, name[len(name)-1] | lowerCaseBit}
	switch string(lastLetters[:]) { // every member's name comes here, so most comparisons are avoided
	case "rd", "wd":
		isPassword = name == "Pwd" || endsInWords(name, "password", "passwd", "dbpwd", "mysqlpwd") // PWD is a directory
	case "ss":
		isPassword = endsInWords(name, "dbpass", "databasepass", "mysqlpass", "postgrespass", "mongopass", "redispass", "defaultpass",
			"smtppass", "mailpass", "adminpass", "authpass")
	case "ng":
		isPassword = endsInWords(name, "secretstring")
	case "se":
		isPassword = endsInWords(name, "passphrase")
		isKey = endsInWords(name, "secretkeybase")
	case "ey":
		isKey = name == "APP_KEY" || endsInWords(name, "apikey", "secretkey", "secretaccesskey", "sharedaccesskey", "accountkey",
			"privatekey", "encryptionkey", "masterkey", "jwtsigningkey", "openaikey")
	case "et":
		isKey = strings.HasSuffix(name, "_SECRET") || endsInWords(name, "clientsecret", "apisecret", "appsecret", "consumersecret",
			"keysecret", "jwtsecret", "sessionsecret", "signingsecret", "webhooksecret")
	case "on":
		if endsInWords(name, "authorization") {
			return headerKind
		}
	case "en":
		isKey = strings.HasSuffix(name, "_TOKEN") || endsInWords(name, "accesstoken", "refreshtoken", "apitoken", "authtoken",
			"bearertoken", "bottoken", "privatetoken", "securitytoken", "sessiontoken", "githubtoken", "gitlabtoken")
	}
	if isPassword {
		return passwordKind
	}
	if isKey && !harmlessName.MatchString(name) {
		return keyKind
	}
	return notSecret
}

const lowerCaseBit = 'a' - 'A'

var harmlessName = regexp.MustCompile(`(?i)public|publishable|(?:page|pagination|next|continuation|cursor|sync|idempotency)_token$`)

// endsInWords reports whether name ends in one of the endings, which are in lower case. It ignores case and the separators of words.
func endsInWords(name string, endings ...string) bool {
	for _, ending := range endings {
		left := len(ending)
		for i := len(name) - 1; i >= 0 && left > 0; i-- {
			if c := name[i]; c|lowerCaseBit == ending[left-1] {
				left--
			} else if c != '_' && c != '-' && c != '.' && c != ' ' {
				break
			}
		}
		if left == 0 {
			return true
		}
	}
	return false
}

// longestHarmlessValue is the length above which any value after a secret's name is hidden. Only harmless values are searched again for
// further names, so this limit also keeps the search linear.
const longestHarmlessValue = 256

// admits reports whether a literal value after a name of this kind is a secret, and not a placeholder, a type or a label.
func (kind secretKind) admits(name, value string) bool {
	const shortestPassword, shortestNamedKey = 3, 8
	if len(value) > longestHarmlessValue {
		return true
	}
	if len(value) < shortestPassword || (kind != passwordKind && kind != likelyPasswordKind && len(value) < shortestNamedKey) {
		return false
	}
	lower := strings.ToLower(value)
	if repeatsName(name, value) || isPlaceholder(value) || isTypeOrState(lower) || versionRange.MatchString(value) {
		return false
	}
	hasSpace := strings.Contains(value, " ")
	if kind == passwordKind {
		isSentence := hasSpace && (strings.Contains(lower, "password") || strings.Contains(lower, "passphrase") || strings.HasSuffix(value, "."))
		return !isSentence
	}
	if kind == likelyPasswordKind {
		const shortestPassphrase = 12
		isWord := (isPlainWord(value) && len(value) < shortestPassphrase) || (value == lower && secretKindOf(value) != notSecret)
		return !hasSpace && !isWord && !versionNumber.MatchString(value)
	}
	return !hasSpace && !harmlessKey.MatchString(value)
}

// repeatsName reports whether a value is a label or a constant, as in ParamAPIKey = "api_key".
func repeatsName(name, value string) bool {
	return !isInCapitals(name) && textscan.DottedChars.Skip(value, 0) == len(value) &&
		endsInWords(name, strings.ToLower(stripSeparators(value)))
}

// isInCapitals reports whether a name is written like that of an environment variable.
func isInCapitals(name string) bool { return name == strings.ToUpper(name) }

// harmlessKey matches publishable keys, and the places where a key is kept.
var harmlessKey = regexp.MustCompile(`^(?:pk[_.]|phc_|sb_publishable_|arn:|[a-z]+://|[.~]+/|/[a-z0-9_./-]+$|[A-Z]+_[A-Z_]+$)` +
	`|\.(?:pem|key|json)$`)

// versionRange matches the version of a dependency, whose name may end in "password".
var versionRange = regexp.MustCompile(`^[~^]\d+\.\d+\.\d+$`)

var versionNumber = regexp.MustCompile(`^\d+\.\d+\.\d`)

func isTypeOrState(word string) bool {
	return slices.Contains([]string{
		"true", "false", "yes", "off", "null", "nil", "none", "undefined", "required", "optional", "enabled", "disabled",
		"str", "secretstr", "string", "bytes", "bool", "boolean", "any", "text",
	}, word)
}

// schemeLength returns the length of the authentication scheme and the space with which a header's value starts, or 0.
func schemeLength(value string) int {
	for _, scheme := range []string{"Bearer ", "Basic ", "Token ", "ApiKey ", "Bot ", "SSWS "} {
		if len(value) > len(scheme) && strings.EqualFold(value[:len(scheme)], scheme) {
			return len(scheme)
		}
	}
	return 0
}

// secretIn returns the offset from which a whole literal value is secret.
func (kind secretKind) secretIn(name, value string) (from int, ok bool) {
	if from = schemeLength(value); kind == headerKind && from == 0 {
		return 0, false
	}
	return from, kind.admits(name, value[from:])
}
