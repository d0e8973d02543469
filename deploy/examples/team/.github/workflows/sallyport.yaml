name: sallyport
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency: ${{ github.workflow }}-${{ github.ref }}
env:
  SALLYPORT_ADDR: ${{ vars.SALLYPORT_ADDR }}
jobs:
  configuration:
    runs-on: ubuntu-latest
    steps:
    - uses: actions/checkout@v4
    - uses: actions/checkout@v4
      with:
        repository: ${{ vars.SALLYPORT_REPOSITORY }}
        ref: ${{ vars.SALLYPORT_REF }} # the commit that the cluster runs
        token: ${{ secrets.SALLYPORT_SOURCE_TOKEN || github.token }}
        persist-credentials: false
        path: .sallyport
    - uses: actions/setup-go@v5
      with:
        go-version-file: .sallyport/go.mod
        cache-dependency-path: .sallyport/go.sum
    - run: go install ./cmd/sallyport
      working-directory: .sallyport
    - run: ./ci.sh check
    - run: ./ci.sh preview
      if: github.event.pull_request.head.repo.full_name == github.repository # forks get no secrets
      env:
        SALLYPORT_TOKEN: ${{ secrets.SALLYPORT_VIEWER_TOKEN }}
    - run: ./ci.sh deploy
      if: github.event_name == 'push'
      env:
        SALLYPORT_TOKEN: ${{ secrets.SALLYPORT_DEPLOY_TOKEN }}
        CRM_API_KEY: ${{ secrets.CRM_API_KEY }}
        CHANGE_MESSAGE: commit ${{ github.sha }} by ${{ github.actor }}
