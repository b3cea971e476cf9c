// What the site tells its pages.

export interface Config {
  nodes: string[];
  bucket: string;
  resolverDigest: string;
  /** The paths of all files of the site. */
  files: string[];
}

export async function loadConfig(): Promise<Config> {
  return (await fetch("/config.json")).json();
}
