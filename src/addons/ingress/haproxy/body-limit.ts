/**
 * Enforces a site's `maxBody`. HAProxy's own rules see only the declared length and the first buffer, so a Lua
 * filter counts a body without Content-Length while HAProxy forwards it.
 */
import type { WebSite } from "../../../model/ingress/site.ts";
import { respondWith } from "./syntax.ts";

export const filterFile = "body-limit.lua";

export const filterSource = `local Limit = { id = "body limit", flags = filter.FLT_CFG_FL_HTX }
Limit.__index = Limit

function Limit:new()
  return setmetatable({}, Limit)
end

function Limit:http_headers(txn, message)
  if not message:is_resp() then
    self.left = txn:get_var("txn.max_body")
    if self.left then filter.register_data_filter(self, message.channel) end
  elseif self.left and txn.f:status() == 101 then
    -- The data of an upgraded connection is not a body.
    self.left = math.maxinteger
  end
end

function Limit:http_payload(txn, message)
  local bytes = message:input()
  -- input() also counts trailers. body() is exact, but makes a copy.
  if bytes > self.left then bytes = #(message:body() or "") end
  self.left = self.left - bytes
  if self.left < 0 then
    txn:set_var("txn.too_large", 1)
    -- After an error, HAProxy responds with 400. With txn:done(), it would discard the response.
    error("a request body exceeds maxBody", 0)
  end
end

core.register_filter("body_limit", Limit, function(limit) return limit end)
`;

/** Returns settings for the `global` section. */
export const luaSettings = (directory: string, files: readonly string[]): readonly string[] => [
  ".if feature(LUA)",
  ".if version_atleast(3.2)",
  "tune.lua.bool-sample-conversion normal",
  ".endif",
  ...files.map((file) => `lua-load-per-thread ${directory}/${file}`),
  ".endif",
];

/** A proxy without Lua buffers this much of a body without Content-Length, and refuses a longer one. */
const bufferedBytes = 8192;
const hasNoLength = "!{ req.hdr(content-length) -m found }";

export function bodyLimitRules({ maxBodyBytes = 0, protocol, timeoutMs }: WebSite): readonly string[] {
  if (maxBodyBytes === 0) return [];
  const exceeds = `exceeds the limit of ${maxBodyBytes} bytes`;
  const tooLarge = respondWith(413, `the request body ${exceeds}`);
  // `req.hdr_val` would truncate the length to 32 bits.
  const declared = `${tooLarge} if { req.hdr(content-length) -m int gt ${maxBodyBytes} }`;
  // A gRPC stream is one endless body.
  if (protocol === "h2c") return [declared];
  return [
    declared,
    ".if feature(LUA)",
    "filter lua.body_limit",
    `http-request set-var(txn.max_body) int(${maxBodyBytes}) if ${hasNoLength}`,
    `http-error status 400 content-type text/plain string "the request body is malformed or ${exceeds}\\n"`,
    "http-after-response set-status 413 if { var(txn.too_large) -m found }",
    ".else",
    `http-request wait-for-body time ${timeoutMs} at-least ${bufferedBytes} if ${hasNoLength} !{ req.hdr(upgrade) -m found }`,
    `${tooLarge} if { req.body_len gt ${maxBodyBytes} }`,
    `${respondWith(411, "a large request body requires Content-Length")} if ${hasNoLength} { req.body_len ge ${bufferedBytes} }`,
    ".endif",
  ];
}
