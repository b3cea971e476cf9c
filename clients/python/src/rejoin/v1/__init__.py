"""The messages and stubs of the gRPC interface. Generated from proto/rejoin/v1; do not edit."""
