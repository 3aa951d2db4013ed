/** The HTTP responses of both dashboard servers. Every response has the security headers. */
import type { Problem, ProblemCode } from "../../../model/problems/problem.ts";
import { securityHeaders } from "./authentication.ts";
import type { PageFiles } from "./page-files.ts";

export type FileHandler = (request: Request) => Response | undefined;

/**
 * Returns a handler for the static files. The handler returns undefined for any other request. Files are
 * decompressed once in advance, so that unauthenticated requests cause no such work.
 */
export function fileHandler(files: PageFiles): FileHandler {
  const byPath = new Map(
    Object.entries(files).map(([path, { type, gzip }]) => {
      const packed = Uint8Array.fromBase64(gzip);
      return [path, { type, packed, plain: Bun.gunzipSync(packed) }];
    }),
  );
  return (request) => {
    const path = new URL(request.url).pathname;
    const file = byPath.get(path === "/" ? "/index.html" : path);
    if (file === undefined || !["GET", "HEAD"].includes(request.method)) return undefined;
    const headers = { ...securityHeaders, "content-type": file.type };
    return /\bgzip\b/.test(request.headers.get("accept-encoding") ?? "")
      ? new Response(file.packed, { headers: { ...headers, "content-encoding": "gzip" } })
      : new Response(file.plain, { headers });
  };
}

export function json(value: unknown, status = 200): Response {
  return Response.json(value, { status, headers: securityHeaders });
}

/** HTTP statuses by problem code; any other problem is a 502. The page uses the code and not the status. */
const statuses: Partial<Record<ProblemCode, number>> = {
  "invalid-request": 400,
  unauthorized: 401,
  forbidden: 403,
  "not-found": 404,
  "too-many-requests": 429,
};

export function errorResponse(problem: Problem, status = statuses[problem.code] ?? 502): Response {
  const response = json({ problem }, status);
  // A 401 response requires this header (RFC 9110, section 11.6.1).
  if (status === 401) response.headers.set("www-authenticate", "Bearer");
  return response;
}
