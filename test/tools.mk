# Recipes that install the third-party programs of tests and benchmarks. The Makefile includes this file, and defines its variables.

bin/_kubernetes/bin/kubelet:
	@command -v micromamba >/dev/null || { echo 'this test needs micromamba, which installs Kubernetes from conda-forge. Or set KUBE_BIN' \
		'to a directory with etcd, coredns, helm, and the server, node and client programs of Kubernetes 1.34' >&2; exit 1; }
	micromamba create -y -q -p $(CURDIR)/bin/_kubernetes -c conda-forge \
		kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 kubernetes-helm etcd coredns

$(WINE_ROOT): | $(WINE_ROOT).tar
	rm -rf $@.part && mkdir $@.part && tar -xf $@.tar -C $@.part && mv $@.part $@

# Debian 13 has containerd 1.7, the last version that can run pods without cgroups, and Wine 10, which is new enough for Go's runtime.
# mmdebstrap is unpacked, not installed.
$(KUBE_ROOT): INCLUDE := containerd,runc,containernetworking-plugins,iptables,nftables,iproute2,conntrack,mount
$(WINE_ROOT).tar: INCLUDE := wine,wine64
$(KUBE_ROOT) $(WINE_ROOT).tar:
	@test "$$(id -u)" = 0 && command -v apt-get >/dev/null || { echo 'this test needs root and apt-get' >&2; exit 1; }
	rm -rf $@.part && mkdir -p $@.part
	cd $@.part && apt-get download -qq mmdebstrap && dpkg -x mmdebstrap_*.deb .
	$@.part/usr/bin/mmdebstrap --quiet --variant=essential --include=$(INCLUDE) trixie $@.part/root.tar
	mv $@.part/root.tar $@ && rm -r $@.part

nodejs: # uses Node.js from PATH if it is new enough, or installs it from conda-forge
	@node -e 'process.exit(parseInt(process.versions.node) < $(NODEJS) ? 1 : 0)' 2>/dev/null || \
		micromamba create -y -q -p $(CURDIR)/bin/_nodejs -c conda-forge nodejs=$(NODEJS) || { \
		echo 'these tests need Node.js $(NODEJS) or newer: put it on the PATH, or micromamba, which then installs it' >&2; exit 1; }

%/node_modules/.package-lock.json: %/package.json %/package-lock.json | nodejs
	cd $* && npm ci

bin/_openai-agents/bin/python: # OpenAI Agents for Python, from conda-forge
	@command -v micromamba >/dev/null || { echo 'this test needs micromamba, which installs OpenAI Agents for Python' >&2; exit 1; }
	rm -rf bin/_openai-agents
	micromamba create -y -q -p $(CURDIR)/bin/_openai-agents -c conda-forge python=3.13 openai-agents=0.10.5 mcp=1.28.1

bin/local-kms: # an emulator of AWS KMS
	GOBIN=$(CURDIR)/bin go install github.com/nsmithuk/local-kms@v0.0.0-20260228092603-2a5e92d09ab6

bin/_lemonldap: DEBS := liblemonldap-ng-portal-perl liblemonldap-ng-common-perl libio-string-perl libstring-random-perl
bin/_services: DEBS := rsyslog rsyslog-gnutls haproxy nginx logrotate
bin/_prometheus: DEBS := prometheus

# The packages are unpacked, not installed, so they need no root and start no service. Without apt, the tests that need them are skipped.
bin/_lemonldap bin/_services bin/_prometheus: # LemonLDAP::NG, an identity server; rsyslog, HAProxy, nginx and logrotate; Prometheus
	@if ! command -v apt-get >/dev/null; then echo 'NOT TESTED: $(DEBS), because there is no apt-get' >&2; exit; fi; set -e; \
		rm -rf $@.part; mkdir -p $@.part; cd $@.part; \
		plan=$$(apt-get install -s --reinstall --no-install-recommends $(DEBS)); \
		apt-get download -qq $$(echo "$$plan" | awk '/^Inst/ { print $$2 }'); \
		for package in *.deb; do dpkg -x $$package .; done; rm *.deb; mv $(CURDIR)/$@.part $(CURDIR)/$@

bin/_vault/bin/vault: CONDA := vault
bin/_moto/bin/moto_server: CONDA := moto=5
bin/_fastmcp/bin/python: CONDA := python=3.12 fastmcp=3.1.0 mcp=1.28.1
bin/_gitea/bin/gitea: CONDA := gitea=1.25.5
bin/_caddy/bin/caddy: CONDA := caddy=2.11.2
bin/_code-server/bin/code-server: CONDA := code-server=4.114.0
bin/_actionlint/bin/actionlint: CONDA := actionlint=1.7 shellcheck

# Each program gets its own environment from conda-forge. Without micromamba, the tests that need it are skipped.
# moto emulates AWS, and code-server is VS Code with its window in a browser.
bin/_vault/bin/vault bin/_moto/bin/moto_server bin/_fastmcp/bin/python bin/_gitea/bin/gitea bin/_caddy/bin/caddy \
bin/_code-server/bin/code-server bin/_actionlint/bin/actionlint:
	@if ! command -v micromamba >/dev/null; then echo 'NOT TESTED: $(CONDA), because there is no micromamba' >&2; exit; fi; \
		rm -rf $(@D:/bin=); micromamba create -y -q -p $(CURDIR)/$(@D:/bin=) -c conda-forge $(CONDA)

bin/caddy: # an optional baseline for the benchmarks
	-GOBIN=$(CURDIR)/bin go install github.com/caddyserver/caddy/v2/cmd/caddy@v2.11.9
