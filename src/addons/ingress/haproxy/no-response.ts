/**
 * Responds with 502 or 504 to a non-idempotent request that a replica did not answer. On a keep-alive connection,
 * HAProxy itself closes the client's connection or refuses its stream. Browsers and curl then send the request
 * again, although it may have run.
 */
import { pageFile, type ErrorPages } from "./error-pages.ts";
import { isIdempotent } from "./pools.ts";

/** Backend rules. They skip HTTP/2 replicas, which may refuse a stream so that the client retries it. */
export const noResponseRules: readonly string[] = [
  ".if feature(LUA)",
  `http-request set-var(txn.sent) date(0,ms) if !${isIdempotent} !{ http_first_req }`,
  // The delay ends when the response begins or the connection ends.
  "tcp-response inspect-delay 24d",
  "tcp-response content lua.no_response if { var(txn.sent) -m found } !{ status gt 0 } { bc_http_major 1 }",
  ".endif",
];

export const noResponseFile = "no-response.lua";

export function noResponseSource(directory: string, pages: ErrorPages): string {
  const pageOf = (status: number): string =>
    pages.has(status)
      ? `io.open("${directory}/${pageFile(status)}"):read("a")`
      : '"the site did not respond\\n"';
  return `local pages = { [502] = ${pageOf(502)}, [504] = ${pageOf(504)} }
local headers = { ["content-type"] = { "text/html; charset=utf-8" }, ["cache-control"] = { "no-store" } }

core.register_action("no_response", { "tcp-res" }, function(txn)
  -- A client that has left is not an error of the site.
  if not (txn.req:may_recv() or txn.req:is_full()) then return end
  local waited = txn.f:date(0, "ms") - txn:get_var("txn.sent")
  local status = waited + 1 < txn.f:cur_server_timeout() and 502 or 504
  -- txn:done ends the action by raising an error. Only the result INVALID counts against the server, in eresp.
  pcall(txn.done, txn, { status = status, headers = headers, body = pages[status] })
  return act.INVALID
end)
`;
}
