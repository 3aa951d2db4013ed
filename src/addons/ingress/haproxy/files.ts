/** Renders the desired state as the files that HAProxy reads on a start or reload. */
import type { Backend, Certificate, Entry, DesiredState } from "../desired-state.ts";
import { noResponseFile, noResponseSource } from "./no-response.ts";
import { fileNames, fixedBackends } from "./configuration.ts";
import { forwardAuthFile, forwardAuthSource } from "./forward-auth-script.ts";
import { pageFile } from "./error-pages.ts";
import { latencyFile } from "./latency.ts";
import { checkingRule, backendPlaceholder } from "./passwords.ts";
import { configuredServers } from "./servers.ts";
import { section } from "./syntax.ts";
import { filterFile, filterSource } from "./body-limit.ts";

export function valueOf({ to, mark }: Entry, backendFor: (backend: Backend) => string): string {
  return `${typeof to === "string" ? to : backendFor(to)}${mark === undefined ? "" : `+${mark}`}`;
}

export const closedFor = ({ site }: Backend): string =>
  site.kind === "tls" ? fixedBackends.refusing : fixedBackends.closed;

/**
 * Returns a crt-list line. A certificate is served only for its host, even if the certificate lists other
 * names. The first certificate in the list is the default for hosts that have none.
 */
export function listLine(directory: string, { file, host, excluded = [] }: Certificate): string {
  return [`${directory}/${file}`, host ?? "!*", ...excluded.map((name) => `!${name}`)].join(" ");
}

export const hostOfFile = (file: string): string => file.split("-")[0] ?? "";

/**
 * Returns the file contents by name, ordered so that each file follows the files that it references.
 *
 * `omitted` lists backends and certificate files to skip. A skipped site refuses requests. A host whose
 * certificate is skipped keeps its previous certificate from `loaded`.
 */
export function filesOf(
  directory: string,
  wanted: DesiredState,
  omitted: ReadonlySet<string>,
  loaded: readonly Certificate[],
): ReadonlyMap<string, string> {
  const certificates = wanted.certificates.flatMap((one) =>
    omitted.has(one.file) ? loaded.filter(({ host }) => host === one.host).slice(0, 1) : one,
  );
  const backendFor = (backend: Backend) => (omitted.has(backend.name) ? closedFor(backend) : backend.name);
  const backends = wanted.backends.filter(({ name }) => !omitted.has(name)).map(backendText);
  const entries = [...wanted.entries].map(([key, entry]) => `${key} ${valueOf(entry, backendFor)}\n`);
  return new Map([
    [filterFile, filterSource],
    [latencyFile, ""],
    [forwardAuthFile, forwardAuthSource(directory)],
    ...[...wanted.base.pages].map(([status, html]) => [pageFile(status), html] as const),
    [noResponseFile, noResponseSource(directory, wanted.base.pages)],
    ...certificates.map(({ file, pem }) => [file, `${pem.trim()}\n`] as const),
    [fileNames.certificates, certificates.map((one) => `${listLine(directory, one)}\n`).join("")],
    [fileNames.map, entries.join("")],
    // The configuration includes an empty backend that is named after the base configuration's hash. `show
    // backend` then reveals which base configuration a worker has loaded.
    [
      fileNames.configuration,
      [wanted.base.text, section(`backend ${wanted.base.name}`, []), ...backends].join(""),
    ],
  ]);
}

function backendText(backend: Backend): string {
  const { name, rules, site, deployment, key } = backend;
  const users = "users" in site ? site.users.map((user) => `user ${user.name} password '${user.hash}'`) : [];
  return [
    `# ${key} of ${deployment}\n`,
    users.length > 0 ? section(`userlist ${name}`, users) : "",
    section(`backend ${name}`, [
      ...rules.map((rule) => (rule.startsWith(checkingRule) ? rule.replace(backendPlaceholder, name) : rule)),
      ...configuredServers(backend).map((server) => `server ${server.name} ${server.options}`),
    ]),
  ].join("");
}
