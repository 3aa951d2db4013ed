/** A failure that the API server reports as a Kubernetes Status. */
import type { Status, StatusDetails } from "kubernetes-types/meta/v1";

const codes = {
  BadRequest: 400,
  Unauthorized: 401,
  Forbidden: 403,
  NotFound: 404,
  MethodNotAllowed: 405,
  AlreadyExists: 409,
  Conflict: 409,
  Expired: 410,
  RequestEntityTooLarge: 413,
  UnsupportedMediaType: 415,
  Invalid: 422,
  TooManyRequests: 429,
  InternalError: 500,
  ServiceUnavailable: 503,
} as const;

export type StatusReason = keyof typeof codes;

export class StatusError extends Error {
  readonly status: Status & { readonly code: number };

  constructor(reason: StatusReason, message: string, details: StatusDetails = {}) {
    super(message);
    const code = codes[reason];
    this.status = { kind: "Status", apiVersion: "v1", status: "Failure", reason, message, details, code };
  }
}
