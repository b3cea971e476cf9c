// How jco bundles a plugin: with the browser's version of each npm package, and with the globals of globals.js.

export default {
  external: [/^rejoin:/],
  resolve: {
    conditionNames: ["browser", "import", "module", "default"],
    mainFields: ["browser", "module", "main"],
    aliasFields: [["browser"]],
  },
  plugins: [
    {
      name: "rejoin",
      // jco would replace `console`, `process` and the timers by modules that import WASI.
      /** @param {{ transform?: object }} options */
      options: (options) => ({ ...options, transform: { ...options.transform, inject: {} } }),
    },
  ],
};
