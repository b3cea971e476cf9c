# How `npm run generate` makes src/gen from the .proto files. `check` fails if the committed files differ.
version: v2
clean: true
inputs:
  - directory: ../..
    paths:
      - ../../proto/rejoin/v1/access.proto
      - ../../proto/rejoin/v1/buckets.proto
      - ../../proto/rejoin/v1/cluster.proto
      - ../../proto/rejoin/v1/inbox.proto
      - ../../proto/rejoin/v1/kv.proto
      - ../../proto/rejoin/v1/pipeline.proto
      - ../../proto/rejoin/v1/plugins.proto
plugins:
  - local: protoc-gen-es
    out: src/gen
    # Node cannot run an `enum` in a .ts file, and `erasable_syntax` would take the names by number from the public enums.
    opt: [target=js+dts, import_extension=js]
