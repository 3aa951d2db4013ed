/**
 * The proxy variables of a service. A proxy's URL may contain a password, and every user can read a unit, so
 * the variables go into a file that only root can read.
 */
import { resolve } from "node:path";
import type { CliContext } from "../../terminal/console.ts";

const variables = [
  "HTTPS_PROXY",
  "https_proxy",
  "HTTP_PROXY",
  "http_proxy",
  "NO_PROXY",
  "no_proxy",
  "SSL_CERT_FILE",
];

/** Returns a path in the unit's drop-in directory, where systemd itself reads only `*.conf`. */
export function proxyFileOf(unitPath: string): string {
  return resolve(`${unitPath}.d`, "proxy.env");
}

/** Returns the variables that are set, in the syntax of `EnvironmentFile` (systemd.exec(5)). */
export function proxyFileText(env: CliContext["env"]): string {
  const lines = variables.flatMap((name) => {
    const text = env[name]?.trim() ?? "";
    const value = name === "SSL_CERT_FILE" ? resolve(text) : text;
    return text === "" ? [] : `${name}="${value.replace(/["\\`$]/g, "\\$&")}"\n`;
  });
  return lines.join("");
}
