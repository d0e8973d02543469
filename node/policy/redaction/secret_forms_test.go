package redaction

import (
	"strings"
	"testing"
)

func assertAllMasked(t *testing.T, rules *Rules, value string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		assertMasked(t, rules, strings.ReplaceAll(text, "§", value), strings.ReplaceAll(text, "§", "[secret]"))
	}
}

func TestKeysWithPunctuationAreHiddenWhole(t *testing.T) {
	const django = "abcdefghijklmnopqrstuvwxyz0123456789!@#$%^&*(-_=+)" // the alphabet of get_random_secret_key
	m, rules := newMint(), newRules(t, class(ClassSecret))
	keys := []string{"+" + m.text(20) + "("}
	for _, beginning := range []string{"=", ">", "$(a&", "%(a!", "x4&a="} {
		keys = append(keys, beginning+m.text(20))
	}
	for range 400 {
		keys = append(keys, m.of(django, 50))
	}
	for _, key := range keys {
		assertAllMasked(t, rules, key, "DEBUG=0\nSECRET_KEY=§\nPORT=8000\n", "export SECRET_KEY=§", "SECRET_KEY = '§'", "  - SECRET_KEY=§\n")
	}
	assertAllMasked(t, rules, m.text(9)+"&"+m.text(9), "secret_key = §", "docker run -e API_KEY=§ app")
	assertAllMasked(t, rules, m.text(9)+"&"+m.text(9)+")", "  SECRET_KEY: §\n")
	assertAllMasked(t, rules, "="+m.hex(49), "docker run -e SECRET_KEY=§ app", `log {"Env":["SECRET_KEY=§"]}`)
	assertAllMasked(t, rules, m.hex(32), "client_secret=§&grant_type=client_credentials", "/a?API_KEY=§&page=2", "export API_KEY=§; make")
}

func TestNamedSecretEndsWhereItsSurroundingsGoOn(t *testing.T) {
	assertAllMasked(t, newRules(t, class(ClassSecret)), newMint().text(15)+"7",
		`log {"a":"A=1\nAPI_KEY=§","b":1}`, `log {"a":"A=1\nDB_PASSWORD=§","b":1}`, `log {"a":"db_password:\n  value: §","b":1}`,
		`log {"m": "{\"a\": \"API_KEY=§\\nA=1\", \"b\": 1}"}`, "<td>password=§</td><td>kim</td>", "<pre>login --password §</pre>",
		"password=§&user=kim&page=2", "|password=§|kim|active|", "[password=§] done")
}

func TestNamesOfSecretsMayEndInAStageOrNumber(t *testing.T) {
	assertAllMasked(t, newRules(t, class(ClassSecret)), newMint().text(28),
		"DB_PASSWORD_PROD=§", "API_KEY_2=§", "DEPLOY_TOKEN_STAGING_01=§", `{"apiKeyDev":"§"}`, `{"password2":"§"}`, "db-password-qa: §",
		"API_KEY_V2=§", "DB_PASSWORD_2_PROD=§")
}

func TestSecretsAreFoundOneLevelBelowTheirNames(t *testing.T) {
	m := newMint()
	assertAllMasked(t, newRules(t, class(ClassSecret)), m.text(23)+"7",
		`{"db_password":{"value":"§","type":"string"},"region":{"value":"eu-west-1"}}`, `{"X-Api-Key":["§","§"],"Accept":["*/*"]}`,
		`{"Authorization":["Basic §"]}`, `Request: {"X-Api-Key": ["§"]}`, "map[Accept:[*/*] X-Api-Key:[§]]", "db_password:\n  value: §\n",
		"$ terraform output -json\n{\n  \"db_password\": {\n    \"sensitive\": true,\n    \"type\": \"string\",\n    \"value\": \"§\"\n  }\n}",
		"  7\t  \"db_password\": {\n  8\t    \"value\": \"§\"\n", "output \"db_password\" {\n  value = \"§\"\n}",
	)
}

func TestSecretsAreFoundAfterASpace(t *testing.T) {
	m, rules := newMint(), newRules(t, class(ClassSecret))
	for _, value := range []string{m.hex(24), "Tr0ub4dor&3x", "qTzKpWmRaVxLbNcYdHsJeFgU"} {
		assertAllMasked(t, rules, value,
			"docker login --password § registry.example", "run -password '§'", "deploy --api-key §", `curl --db-password "§" -v`,
			"aws configure set aws_secret_access_key §\n", "ENV DB_PASSWORD §")
	}
	assertAllMasked(t, rules, "hunter2", "login --password §")
	assertAllMasked(t, rules, "correcthorsebattery", "login --password §")
}

func TestTextsThatResembleTheseFormsArriveUnchanged(t *testing.T) {
	rules := newRules(t, class(ClassSecret))
	for _, text := range []string{
		"if password==confirmation:", "PASSWORD == other", "/items?api_key=&page=2", "DB_PASSWORD=$(cat /run/db)", "password = %(db_password)s",
		"API_KEY=$(KEY)", "PASSWORD_MIN_LENGTH=12", "DB_PASSWORD_FILE=/run/secrets/db", "API_KEY_HEADER=X-Api-Key", "NEXT_PAGE_TOKEN_2=abcd12345",
		`{"password":["is too short (minimum is 8 characters)","too_common"]}`, `Errors: {"password": ["can't be blank"]}`,
		`{"password":{"type":"string","format":"password","description":"Of the account"}}`, "X-Api-Key:[REDACTED]",
		"  --password string   Password of the account", "Use --password to sign in.", "login --password $PW", "login --password <pw> -v",
		"psql --no-password db1", "login --password --user a1", "#define ER_BAD_PASSWORD 1045", "db_password VARCHAR(255),", "api_key varchar2",
		"usage: x [--password PASSWORD] [--api-key API_KEY] --password TEXT|FILE", "adduser --disabled-password user1",
		"--private-key id_ed25519", "[--password2 PW2] [--password password]",
		"test_change_password_2: FAILED", `{"check_password_test":"passed","password2":"Must match"}`, "password2 = password1",
		"libpasswd-dev: 1.2.3-1", `{"forgotPassword":{"value":"Mot de passe oublié ?"}}`, "UPDATE u SET PASSWORD=?,NAME=? WHERE ID=?",
		"Set DB_PASSWORD in the environment.", "password = hashedPasswordFromDatabase;", "See the FAQ.Absolutely_everything_is_explained_there",
	} {
		assertMasked(t, rules, text, text)
	}
}
