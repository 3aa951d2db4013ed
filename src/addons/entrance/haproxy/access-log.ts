/** The access log: one line of JSON for each request, on the proxy's standard output. */
import type { Parameter, Values } from "../../shipped.ts";
import { when } from "./syntax.ts";

const modes = ["off", "on", "queries"] as const;
export type AccessLog = (typeof modes)[number];

export const accessLogParameter: Parameter = {
  name: "access-log",
  help: "on logs each request; queries also logs query strings, which may hold secrets",
  default: "off",
  fault: (text) => (modes.some((mode) => mode === text) ? undefined : "expected off, on or queries"),
};

export const accessLogOf = (values: Values): AccessLog =>
  modes.find((mode) => mode === values[accessLogParameter.name]) ?? "off";

/** HAProxy truncates a longer line. The texts below fit also if each of their bytes is escaped. */
const target = "log stdout len 16384 format raw local0";

/** A client's text is truncated to `bytesMax`, and has to be saved before the request is forwarded. */
const requestTexts = [
  { name: "method", sample: "method", bytesMax: 32 },
  { name: "host", sample: "req.fhdr(host)", bytesMax: 260 },
  { name: "path", sample: "path", bytesMax: 1024 },
  { name: "query", sample: "query", bytesMax: 1024 },
  { name: "userAgent", sample: "req.fhdr(user-agent)", bytesMax: 256 },
] as const;

/** The converter `json` also escapes slashes, which would hide paths from grep. */
const escaped = 'json,regsub("\\x5c/","/",g)';

function formatOf(fields: readonly string[]): string {
  const time = '"time":"%[date,utime(%Y-%m-%dT%H:%M:%SZ)]"';
  return `'{${[time, '"client":"%ci"', ...fields].join(",")}}'`;
}

const outcome = ['"bytes":%B', '"replica":"%si"', '"termination":"%ts"'];
/** For a connection that fails before it has a request, as in its TLS handshake. */
const errorFormat = `error-log-format ${formatOf(['"connection":"%[fc_err_str,json]"', '"termination":"%ts"'])}`;

/** For the HTTP frontend, before any rule that responds. */
export function requestLogRules(mode: AccessLog): readonly string[] {
  const texts = requestTexts.filter(({ name }) => name !== "query" || mode === "queries");
  const fields = texts.map(({ name }) => `"${name}":"%[var(txn.log_${name}),${escaped}]"`);
  return when(
    mode !== "off",
    target,
    // The readiness probe connects every second, and sends nothing.
    "option dontlognull",
    `log-format ${formatOf([...fields, '"status":%ST', '"ms":%Ta', ...outcome])}`,
    errorFormat,
    ...texts.map(
      ({ name, sample, bytesMax }) => `http-request set-var(txn.log_${name}) ${sample},bytes(0,${bytesMax})`,
    ),
  );
}

/** For a frontend that passes TLS through, after it has set `sess.to`. `inner` is the backend that leads to the HTTP frontend. */
export function connectionLogRules(mode: AccessLog, inner: string): readonly string[] {
  return when(
    mode !== "off",
    target,
    "option dontlognull",
    `log-format ${formatOf(['"host":"%[var(sess.log_host),json]"', '"port":%fp', '"ms":%Tt', ...outcome])}`,
    errorFormat,
    "tcp-request content set-var(sess.log_host) req.ssl_sni,bytes(0,260)",
    `tcp-request content set-log-level silent if !{ var(sess.to) -m found } or { var(sess.to) -m str ${inner} }`,
  );
}
