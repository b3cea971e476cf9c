// The uploaded plugins, and the dialog that uploads one.

import { upload } from "../data/api.js";
import { visible } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { confirm, inform } from "../views/actions.js";
import { gradeBadge } from "../views/bindings.js";
import { h } from "../views/dom.js";
import { short, size } from "../views/format.js";
import { uploadReport } from "../views/laws.js";
import {
  badge,
  bucketLink,
  button,
  code,
  empty,
  field,
  heading,
  hint,
  link,
  live,
  pluginLink,
  row,
  table,
  tourLink,
} from "../views/widgets.js";

export function pluginsPage(_params, signal) {
  const none = () =>
    empty("No plugins", "Write a script, or let the tour upload a resolver for shopping carts.", tourLink());
  const content = [
    heading(
      "Plugins",
      "Plugins are scripts or WebAssembly modules. Resolvers merge siblings, and validators check values.",
      button("Write a script", askForBucket),
      button("Upload a plugin", askForFile),
    ),
    live(signal, () => (cluster.plugins.length > 0 ? pluginTable() : none())),
  ];
  return { title: "Plugins", content };
}

function pluginTable() {
  const rows = cluster.plugins.map(({ plugin, buckets, is_ready, is_quarantined }) => [
    [
      pluginLink(plugin.digest),
      " ",
      is_quarantined && badge("bad", "quarantined"),
      !is_ready && badge("warn", "not compiled here"),
    ],
    code(short(plugin.digest)),
    [plugin.is_resolver && "resolver", plugin.is_validator && "validator"].filter(Boolean).join(", "),
    gradeBadge(plugin),
    size(plugin.size_bytes),
    buckets.length > 0 ? h("span", { class: "row" }, buckets.map(bucketLink)) : "none",
  ]);
  return h("div", { class: "card" }, table(["Plugin", "Digest", "Role", "Law check", "Size", "Buckets"], rows));
}

function askForFile() {
  confirm({
    title: "Upload a plugin",
    fields: field(
      "WebAssembly file",
      h("input", { name: "file", type: "file", accept: ".wasm", required: true }),
      "The plugin is not used until you activate it in a bucket.",
    ),
    submit: "Upload",
    busy: "Compiling and checking…",
    async run({ file }) {
      const pushed = await upload(file);
      const name = visible(`${pushed.plugin.name} ${pushed.plugin.version}`);
      inform(`Uploaded ${name}`, uploadReport(pushed));
      return `${name} is ready on ${pushed.nodes_ready} of ${pushed.nodes_total} nodes.`;
    },
  });
}

function askForBucket() {
  const links = cluster.buckets.map(({ bucket }) => link(bucket, "plugins", { bucket }, "button"));
  inform(
    "Write a script for which bucket?",
    links.length > 0 ? row(links) : hint("There are no buckets yet. ", link("Create one", "buckets"), " first."),
  );
}
