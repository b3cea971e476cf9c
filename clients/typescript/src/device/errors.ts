// The error of the device library.

export class DeviceError extends Error {
  override readonly name = "DeviceError";
  /** A node's reason, or one of the library's, such as `EXISTS` or `UNREACHABLE`. */
  readonly reason: string;
  /** The HTTP status, if there was an answer. */
  readonly status: number | undefined;

  constructor(reason: string, message: string, options: { cause?: unknown; status?: number } = {}) {
    super(message, options);
    this.reason = reason;
    this.status = options.status;
  }

  /** Gives any other error a reason. */
  static from(cause: unknown, reason: string, situation: string): DeviceError {
    if (cause instanceof DeviceError) return cause;
    return new DeviceError(reason, `${situation}: ${cause instanceof Error ? cause.message : cause}`, { cause });
  }
}
