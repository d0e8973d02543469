#!/bin/sh
# make test runs Go's compiler and linker through this script, which makes them cheaper without changing the machine code.
tool=$1
shift

# Most runs end before they need a garbage collection.
export GOGC=off GOMEMLIMIT=1200MiB

# go test drops the debug information when it links. As part of -gcflags, this flag would keep the tests from sharing make build's cache.
case "$tool $*" in
*/compile\ *_test.go*) set -- -dwarf=false "$@" ;;
esac
exec "$tool" "$@"
