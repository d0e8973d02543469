# Updates come in groups, because each pull request runs all of CI. The cooldown leaves time for a bad release to be withdrawn, and does
# not delay security updates.
version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /deploy, /deploy/release]
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    groups:
      go:
        update-types: [minor, patch]
    commit-message:
      prefix: deps

  - package-ecosystem: npm
    directories: [/deploy/examples/chat, /test/interop, /test/interop/frameworks]
    schedule:
      interval: monthly
    cooldown:
      default-days: 7
    groups:
      npm:
        update-types: [minor, patch]
    commit-message:
      prefix: deps

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    cooldown:
      default-days: 7
    groups:
      actions:
        patterns: ["*"]
    commit-message:
      prefix: ci
