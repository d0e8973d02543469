package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// examples maps each command path to the examples in its help.
func examples() map[string]string {
	return map[string]string{
		"access export": `
sallyport access export > tool-access.csv`,

		"access give": `
sallyport access give desk --everyone-at corp
sallyport access give 'desk/get_*' --agent Triage --until 2027-03-31
sallyport access give desk --user ann@corp.example --read-only --until 14d
sallyport access give desk/refund --group sales --approver-group leads`,

		"access matrix": `
sallyport access matrix --by group
sallyport access matrix --by group --server desk -o csv > groups.csv`,

		"access remove": `
sallyport access remove desk --group sales
sallyport access remove desk/refund --group sales
# only her, even if her group has access
sallyport access remove desk --user ann@corp.example`,

		"access restrict": `
sallyport access restrict mail/send --after hr --within 1h --ask user
sallyport access restrict web --after 'crm/get_*' --within 1d --agent Triage`,

		"admit": `
sallyport admit agent FinanceAgent
sallyport admit user 'corp#248289761001'
# after "sallyport revoke server accounting"
sallyport admit server accounting`,

		"agent admit": `
sallyport agent admit FinanceAgent`,

		"apply": `
sallyport apply -f finance.yaml
# preview the changes and their effect on the last day's calls
sallyport apply -f finance.yaml --dry-run
# all files of a directory, and delete what they do not name
sallyport apply -f resources/ --prune -m "let support read invoices"`,

		"audit search": `
sallyport audit search --agent FinanceAgent --tool 'accounting/query_*'
sallyport audit search --id UQ6RL3YBGN5FZ2XKD7TWAJHC4M
sallyport audit search --user ada@corp.example --since 7d -o csv > ada.csv
sallyport audit search --token laptop --since "2026-12-01 14:30"`,

		"audit tail": `
sallyport audit tail
sallyport audit tail --server accounting --decision denied`,

		"audit verify": `
sallyport audit verify /var/lib/sallyport/audit`,

		"backup inspect": `
sallyport backup inspect state.tar.gz
# also verify that every secret can be decrypted
sallyport backup inspect state.tar.gz --key node.key`,

		"backup restore": `
sallyport backup restore state.tar.gz
# into a new cluster, with the key of one of the old voters
sallyport backup restore state.tar.gz --key old-node.key`,

		"backup save": `
sallyport backup save state.tar.gz
sallyport backup save /mnt/backups --keep 14 --key node.key
sallyport backup save state.tar.gz --stopped --data-dir /var/lib/sallyport
sallyport backup save - | ssh backup.example 'cat > state.tar.gz'`,

		"bench": `
sallyport bench crm/get_customer id=C-1001 --token-file agent.token
sallyport bench crm/get_customer id=C-1001 --rate 200 --duration 1m
# simulate 50 editors with sessions at /mcp
sallyport bench crm__get_customer id=C-1001 --era legacy -c 50 --clients 50
sallyport bench crm/get_customer id=C-1001 -n 1000 --protocol h3 -o json`,
		"call": `
sallyport call accounting/query_ledger account=travel limit=10
sallyport call accounting/query_ledger limit=10 --token-file agent.token
sallyport call accounting/query_ledger --arg-json '{"limit": 10}' -o json
# Windows PowerShell removes the quotes from JSON in an argument
cat arguments.json | sallyport call accounting/query_ledger --arg-json -`,

		"completion bash": `
# in this shell
source <(sallyport completion bash)
# in every new one, with the package bash-completion
sallyport completion bash > /etc/bash_completion.d/sallyport`,

		"completion fish": `
# in this shell
sallyport completion fish | source
# in every new one
sallyport completion fish > ~/.config/fish/completions/sallyport.fish`,

		"completion powershell": `
# in this shell; put the line into $PROFILE for every new one
sallyport completion powershell | Out-String | Invoke-Expression`,

		"completion zsh": `
# in this shell, after "autoload -U compinit; compinit"
source <(sallyport completion zsh)
# in every new one
sallyport completion zsh > "${fpath[1]}/_sallyport"`,

		"connect": `
sallyport connect https://127.0.0.1:8443/mcp/accounting
# how to set up a client for it
sallyport connect --print claude https://127.0.0.1:8443/mcp/accounting
# keep the token, so that clients need none
sallyport connect --save --token-file agent.token https://127.0.0.1:8443/mcp`,

		"create": `
# prompts for the key; without --key, finds out what the server needs
sallyport create server desk url=https://desk.example/mcp --key X-Api-Key
sallyport create server hr url=https://hr.example/mcp credential.shared=true
# a REST API
sallyport create server shop url=https://shop.example/api --openapi shop.yaml
sallyport create redaction pii upstreams=desk classes=email`,

		"credential delete": `
sallyport credential delete 'notes:user/corp#248289761001' --wait`,

		"approval list": `
sallyport approval list --status pending
sallyport approval list --agent FinanceAgent -o json`,
		"approval withdraw": `
sallyport approval withdraw wiku3w7727kozmyoegljdu7tpn`,

		"credential list": `
sallyport credential list
sallyport credential list --server accounting`,

		"credential try-once": `
# after restoring a backup into a new cluster
sallyport credential try-once`,
		"credential refresh": `
sallyport credential refresh 'notes:user/corp#248289761001'`,

		"credential set": `
sallyport credential set 'notes:user/corp#248289761001' -f keys.txt`,

		"delete": `
sallyport delete agent FinanceAgent
sallyport delete -f finance.yaml
sallyport delete user 'corp#248289761001'`,

		"demo": `
sallyport demo
# only the tour
sallyport demo --exit`,

		"sample-server": `
sallyport sample-server
sallyport sample-server --listen 127.0.0.1:3001`,

		"describe": `
# with its tokens
sallyport describe agent FinanceAgent
# with its credentials
sallyport describe server accounting
sallyport describe tool desk/refund
sallyport describe user ada@corp.example`,

		"diff": `
sallyport diff -f finance.yaml
# in a pipeline, with status 3 if anything changes
sallyport diff -R -f resources/ --prune --exit-code`,

		"get": `
sallyport get agents
# as a file that can be changed and applied
sallyport get server accounting -o yaml > accounting.yaml
sallyport get servers -l team=finance -o name
# the whole configuration, without secrets
sallyport get all -o yaml > configuration.yaml`,

		"help": `
sallyport help token issue`,

		"history": `
sallyport history
# with diffs
sallyport history policy finance
sallyport history rev-k3m7q2xa`,

		"host": `
sallyport host sallyport-host.yaml`,

		"host forget": `
sallyport host forget sallyport-host.yaml 'corp#ada'`,

		"import": `
# from the first configuration that is found
sallyport import
# also create an agent that may use the servers
sallyport import "$HOME/.cursor/mcp.json" --agent Desktop
# also its stdio servers
sallyport import mcp.json --agent Desktop --host http://127.0.0.1:8450`,

		"keys rewrap": `
sallyport keys rewrap hashivault://sallyport --data-dir data
sallyport keys rewrap awskms://alias/sallyport --data-dir data
# back to a file
sallyport keys rewrap data/node.key --data-dir data`,

		"keys rotate": `
sallyport keys rotate
# the certificate authority, step by step
sallyport keys rotate ca`,

		"keys status": `
sallyport keys status`,

		"login": `
sallyport login https://gateway.example
# on a machine without a browser
sallyport login https://gateway.example --device
# as a member of a team
sallyport login https://gateway.example --team finance`,

		"logout": `
sallyport logout`,

		"node join": `
# with the token that "sallyport node token create" printed on another node
sallyport node join --token "$(cat join.token)" \
  --data-dir /var/lib/sallyport gateway.example:7443`,

		"node leave": `
sallyport node leave --data-dir /var/lib/sallyport`,

		"node list": `
sallyport node list`,

		"node mark-rolled-back": `
# on each stopped node, after its disk was restored from a snapshot
sallyport node mark-rolled-back --data-dir /var/lib/sallyport`,

		"node promote": `
sallyport node promote us-1`,

		"node recover": `
# show the last term and index of this stopped node
sallyport node recover --data-dir /var/lib/sallyport
# continue with only the voter eu-1
sallyport node recover --data-dir /var/lib/sallyport --voters eu-1`,

		"node remove": `
sallyport node remove us-1`,

		"node start": `
# the first node of a cluster, for clients on this machine
sallyport node start --bootstrap \
  --data-dir /var/lib/sallyport --listen 127.0.0.1:8443
# again, with the settings in a file
sallyport node start --config /etc/sallyport/node.yaml`,

		"doctor": `
sallyport doctor
sallyport doctor --fail-on failing -o json
sallyport doctor --bundle sallyport-bundle.tar.gz`,

		"node status": `
sallyport node status
sallyport node status --data-dir /var/lib/sallyport`,

		"node token create": `
sallyport node token create --role voter > join.token
sallyport node token create --role edge --region us --ttl 1h`,

		"node token delete": `
sallyport node token delete jhadty5lqp`,

		"node token list": `
sallyport node token list`,

		"node transfer": `
sallyport node transfer
sallyport node transfer eu-1`,

		"policy check": `
sallyport policy check --agent FinanceAgent --tool accounting/query_ledger
sallyport policy check --agent FinanceAgent --tool mail/send --after hr/salary
# all requests in a file, with status 3 if anything is denied
sallyport policy check -f requests.yaml --exit-code`,

		"policy test": `
sallyport policy test -f resources/
sallyport policy test -f resources/ --tools tools.json -o json`,

		"schema": `
sallyport schema > sallyport.schema.json`,

		"set": `
sallyport set server desk limits.perMinute=60
sallyport set server shop --openapi shop.yaml --dry-run
# replace a key
sallyport set server desk --key X-Api-Key
# appoint an administrator
sallyport set identityprovider corp admins.operator+=ada@corp.example`,

		"suspend": `
sallyport suspend agent FinanceAgent --reason 'calls in a loop'
sallyport suspend user ada@corp.example --wait`,

		"usage": `
sallyport usage
sallyport usage --by group,server --period 30d -o csv > usage.csv
sallyport usage --tool crm/refund --by user --period 7d
sallyport usage --unused`,

		"validate": `
sallyport validate -f resources/
# in a pull request: also verify the names of tools, and fail on warnings
sallyport validate -f resources/ --tools tools.json --strict
# what the cluster would refuse to a team
sallyport validate -f finance/ --context central/ --team finance`,

		"policy schema": `
sallyport policy schema > sallyport.cedarschema`,

		"profile list": `
sallyport profile list`,

		"profile use": `
sallyport profile use https://gateway.example`,

		"revoke": `
sallyport revoke agent FinanceAgent
sallyport revoke token gt-obacm4s4ejyqgvo3 --reason leaked --wait
sallyport revoke user 'corp#248289761001' --wait
# stop all calls to a server until "sallyport admit server accounting"
sallyport revoke server accounting`,

		"rollback": `
sallyport rollback rev-k3m7q2xa --dry-run
sallyport rollback rev-k3m7q2xa -m "the new limit blocks refunds"
sallyport rollback rev-k3m7q2xa --yes --secret key.txt`,

		"token issue": `
sallyport token issue --agent FinanceAgent > agent.token
sallyport token issue --agent FinanceAgent --user 'corp#248289761001'
sallyport token issue --admin security --name alice
sallyport token issue --admin team --team finance --name ci`,

		"token list": `
sallyport token list --agent FinanceAgent
sallyport token list --admin`,

		"token revoke": `
sallyport token revoke gt-obacm4s4ejyqgvo3 --wait`,

		"token rotate": `
sallyport token rotate gt-obacm4s4ejyqgvo3
sallyport token rotate gt-obacm4s4ejyqgvo3 --overlap 1h`,

		"tool approve": `
sallyport tool approve accounting
sallyport tool approve accounting query_ledger`,

		"tool list": `
sallyport tool list
sallyport tool list accounting`,

		"tool off": `
sallyport tool off desk/refund -m 'pays twice'`,

		"tool on": `
sallyport tool on desk/refund`,

		"tools": `
sallyport tools
sallyport tools --token-file agent.token -o json`,

		"version": `
sallyport version`,

		"whoami": `
sallyport whoami
sallyport whoami --token-file agent.token`,
	}
}

// addExamples attaches the examples to the subcommands of c.
func addExamples(c *cobra.Command, all map[string]string) {
	for _, sub := range c.Commands() {
		if text := all[strings.Join(commandPath(sub), " ")]; text != "" {
			sub.Example = strings.TrimPrefix(strings.ReplaceAll(text, "\n", "\n  "), "\n")
		}
		addExamples(sub, all)
	}
}
