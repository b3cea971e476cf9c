// What the site tells the page.

export interface State {
  /** The WebSocket URLs of the servers A and B. */
  servers: string[];
  isPartitioned: boolean;
}
