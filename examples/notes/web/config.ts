// What the site tells its pages.

export interface Config {
  nodes: string[];
  bucket: string;
  /** A collection: the key of a note is `NOTEBOOK/ID`. */
  notebook: string;
  resolverDigest: string;
  /** The paths of all files of the site. */
  files: string[];
}

export async function loadConfig(): Promise<Config> {
  return (await fetch("/config.json")).json();
}
