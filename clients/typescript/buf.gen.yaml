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
    opt: [target=ts, import_extension=js]
