/** The files from which a proxy that starts or reloads does what is wanted. */
import type { Backend, Certificate, Entry, Wanted } from "../wanted.ts";
import { fileNames, fixed } from "./configuration.ts";
import { pageFile } from "./error-pages.ts";
import { checkingRule, ownName } from "./passwords.ts";
import { withBackup } from "./servers.ts";
import { section } from "./syntax.ts";

export function valueOf({ to, mark }: Entry, backendFor: (backend: Backend) => string): string {
  return `${typeof to === "string" ? to : backendFor(to)}${mark === undefined ? "" : `+${mark}`}`;
}

export const closedFor = ({ site }: Backend): string => (site.kind === "tls" ? fixed.refusing : fixed.closed);

/** A certificate answers for its host alone, whichever names it has. The first one answers for all other hosts. */
export function listLine(directory: string, { file, host }: Certificate): string {
  return `${directory}/${file} ${host ?? "!*"}`;
}

export const hostOfFile = (file: string): string => file.split("-")[0] ?? "";

/**
 * By name, each after those that it names. `leftOut` has names of backends and files of certificates: such a site is closed, and
 * such a host keeps the certificate that it has among `loaded`.
 */
export function filesOf(
  directory: string,
  wanted: Wanted,
  leftOut: ReadonlySet<string>,
  loaded: readonly Certificate[],
): ReadonlyMap<string, string> {
  const certificates = wanted.certificates.flatMap((one) =>
    leftOut.has(one.file) ? loaded.filter(({ host }) => host === one.host).slice(0, 1) : one,
  );
  const backendFor = (backend: Backend) => (leftOut.has(backend.name) ? closedFor(backend) : backend.name);
  const backends = wanted.backends.filter(({ name }) => !leftOut.has(name)).map(backendText);
  const entries = [...wanted.entries].map(([key, entry]) => `${key} ${valueOf(entry, backendFor)}\n`);
  return new Map([
    ...[...wanted.frame.pages].map(([status, html]) => [pageFile(status), html] as const),
    ...certificates.map(({ file, pem }) => [file, `${pem.trim()}\n`] as const),
    [fileNames.certificates, certificates.map((one) => `${listLine(directory, one)}\n`).join("")],
    [fileNames.map, entries.join("")],
    // An empty backend, by whose name a worker tells which frame it has.
    [
      fileNames.configuration,
      [wanted.frame.text, section(`backend ${wanted.frame.name}`, []), ...backends].join(""),
    ],
  ]);
}

function backendText({ name, rules, servers, site, deployment, key }: Backend): string {
  const users = "users" in site ? site.users.map((user) => `user ${user.name} password '${user.hash}'`) : [];
  return [
    `# ${key} of ${deployment}\n`,
    users.length > 0 ? section(`userlist ${name}`, users) : "",
    section(`backend ${name}`, [
      ...rules.map((rule) => (rule.startsWith(checkingRule) ? rule.replace(ownName, name) : rule)),
      ...servers.flatMap(withBackup).map((server) => `server ${server.name} ${server.options}`),
    ]),
  ].join("");
}
