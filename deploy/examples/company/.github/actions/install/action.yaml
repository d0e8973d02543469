name: Install Sallyport
description: Builds the program from source, and puts it on the path.
inputs:
  repository: {description: Your copy of the source on GitHub, required: true}
  ref: {description: The commit that the cluster runs, required: true}
  token: {description: A token that can read a private copy}
runs:
  using: composite
  steps:
  - uses: actions/checkout@v4
    with:
      repository: ${{ inputs.repository }}
      ref: ${{ inputs.ref }}
      token: ${{ inputs.token || github.token }}
      persist-credentials: false
      path: .sallyport # ci.sh reads no directory whose name begins with a dot
  - uses: actions/setup-go@v5
    with:
      go-version-file: .sallyport/go.mod
      cache-dependency-path: .sallyport/go.sum
  - run: go install ./cmd/sallyport
    shell: bash
    working-directory: .sallyport
