/** The backup add-on, which backs up the volumes of its namespace. Documented in docs/reference/volume-backups.md. */
import { CommandFailure } from "../../client/failures.ts";
import { coverageOf, omissionProblemsOf } from "../../client/queries/backup-coverage.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { mainContainer } from "../../model/deployment/template.ts";
import { errorMessage } from "../../model/error-message.ts";
import { isTimeZone } from "../../model/jobs/calendar.ts";
import { parseSchedule } from "../../model/jobs/schedule.ts";
import type { Outcome } from "../../model/outcome.ts";
import { ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import { sanitize } from "../../model/sanitize.ts";
import { expecting, type Addon, type InstallContext, type Values } from "../addon.ts";
import { dailyBytesOf } from "./checks.ts";
import { snapshotsOfAddOn } from "./destinations.ts";
import { formatUnmatched } from "./report.ts";
import { withRepository } from "./restic/container.ts";
import { hostsInKeys, parseKeys } from "./restic/keys.ts";
import { isSftp, normalizeHostKeys, parsePrivateKey, parseSftpAddress, pinnedKeysOf } from "./restic/sftp.ts";
import { periodParameters } from "./retention.ts";
import { runBackups } from "./run.ts";

const errorOf = (outcome: Outcome<unknown, string>) => (outcome.ok ? undefined : outcome.error);
const listFault = expecting(
  /^(volume:)?[\w-]+(, ?(volume:)?[\w-]+)*$/,
  "comma-separated names, such as db,volume:uploads; -n selects the namespace",
);

const exceptFault = expecting(
  /^(?!,)((^|, ?)((volume:)?[\w-]+|[\w-]+:\/[^,\p{Cc}]*))+$/u,
  "comma-separated names, such as db,volume:uploads or web:/var/cache for a path in a container; -n selects the namespace",
);

function repositoryFault(address: string): string | undefined {
  if (isSftp(address)) return errorOf(parseSftpAddress(address));
  // A local path would be inside a container that is removed after each backup.
  if (!/^(s3|rest|b2|azure|swift):\S+$/.test(address))
    return "expected an address such as s3:https://HOST/BUCKET/FOLDER; sftp:, rest:, b2:, azure: and swift: are also accepted";
  return /[@?]/.test(address)
    ? "the address must not contain credentials, because other users can see it: pass them with keys=@FILE"
    : undefined;
}

function sftpFault({ values, secrets }: InstallContext): string | undefined {
  const { repository = "", "host-key": hostKey } = values;
  const server = parseSftpAddress(repository);
  if (!server.ok)
    return secrets.includes("ssh-key") || hostKey !== undefined
      ? "ssh-key= and host-key= require an sftp: repository; an empty value unsets each"
      : undefined;
  const { host, port } = server.value;
  const scan = `ssh-keyscan ${port === 22 ? "" : `-p ${port} `}${host}`;
  if (!secrets.includes("ssh-key")) return "an sftp: repository requires ssh-key=@FILE, a private key";
  if (hostKey === undefined)
    return `an sftp: repository requires host-key=@FILE: the server's /etc/ssh/ssh_host_ed25519_key.pub, or the verified output of ${scan}`;
  return pinnedKeysOf(server.value, hostKey).length === 0
    ? `host-key= has no key for ${host} on port ${port}; pass the server's .pub file, or the verified output of ${scan}`
    : undefined;
}

export const backup: Addon = {
  name: "backup",
  summary: "backs up a namespace's volumes on a schedule, to a restic repository or as snapshots",
  namespace: "default",
  parameters: [
    {
      name: "of",
      help: "only these deployments and shared volumes, such as db,volume:uploads",
      fault: listFault,
    },
    {
      name: "except",
      help: "leave out these deployments, shared, network or CSI volumes, and paths as NAME:/PATH",
      fault: exceptFault,
    },
    {
      name: "schedule",
      help: "five cron fields",
      default: "30 2 * * *",
      fault: (text) => errorOf(parseSchedule(text)),
    },
    {
      name: "time-zone",
      help: "the schedule's time zone",
      default: "UTC",
      fault: (name) => (isTimeZone(name) ? undefined : "expected a name such as Europe/Berlin"),
    },
    {
      name: "keep",
      help: "how many of the newest backups to keep of each volume, or all",
      default: "7",
      fault: expecting(/^([1-9]\d{0,2}|all)$/, "a whole number from 1 to 999, or all"),
    },
    ...periodParameters.map((name, at) => ({
      name,
      help: `also keep the last backup of this many ${["days", "weeks", "months"][at]}`,
      fault: expecting(/^(0|[1-9]\d{0,2})$/, "a whole number from 0 to 999"),
    })),
    {
      name: "within",
      help: "the longest pause of the containers for a snapshot",
      default: "5s",
      fault: expecting(/^(([1-9]\d?|[12]\d\d|300)s|[1-5]m)$/, "seconds or minutes up to 5m, such as 30s"),
    },
    {
      name: "live-upload",
      help: "true: if a plain volume has no room for a snapshot, upload its live files, which are then not from one moment",
      fault: expecting(/^(true|false)$/, "true or false"),
    },
    {
      name: "repository",
      help: "a restic repository, such as s3:https://HOST/BUCKET or sftp:USER@HOST:/PATH; without it, snapshots stay on their nodes",
      fault: repositoryFault,
    },
    {
      name: "password",
      help: "the repository's password, as password=@FILE",
      secret: true,
      fault: expecting(/^\P{Cc}+$/u, "one line"),
    },
    {
      name: "keys",
      help: "the storage service's credentials as NAME=VALUE lines, as keys=@FILE",
      secret: true,
      parse: parseKeys,
      hostsOf: hostsInKeys,
    },
    {
      name: "ssh-key",
      help: "for SFTP, a private key without a passphrase, as ssh-key=@FILE",
      secret: true,
      parse: parsePrivateKey,
    },
    {
      name: "host-key",
      help: "for SFTP, the server's public key or known_hosts line, as host-key=@FILE",
      parse: normalizeHostKeys,
    },
    {
      name: "ca",
      help: "the certificate of a private CA, as ca=@FILE",
      fault: expecting(
        /^(?!.*PRIVATE KEY).*-----BEGIN CERTIFICATE-----/s,
        "certificates in PEM, without a private key",
      ),
    },
    {
      name: "check",
      help: "how much of the repository to read back in a day, or off",
      default: "1Gi",
      fault: (text) =>
        text === "off" || dailyBytesOf(text) !== undefined
          ? undefined
          : "expected a size in Mi, Gi or Ti, such as 10Gi, or off",
    },
    {
      name: "restic-image",
      help: "an image with sh and restic 0.14 or later, and with ssh for SFTP",
      default: "restic/restic:0.20.0",
    },
  ],
  fault(context) {
    const { values, secrets } = context;
    const ofSftp = sftpFault(context);
    if (ofSftp !== undefined) return ofSftp;
    if (values["live-upload"] === "true" && values["repository"] === undefined)
      return "live-upload= requires repository=";
    if (values["repository"] !== undefined)
      return secrets.includes("password") ? undefined : "repository= requires password=@FILE";
    return secrets.length > 0 || values["ca"] !== undefined
      ? "password=, keys= and ca= require repository="
      : undefined;
  },
  async check({ self, values }, client, { spec, signal, note }) {
    // The agent refuses the installation itself with a better message.
    if ((await client.self()).role !== "operator") return;
    const [unmatched] = coverageOf(
      (await client.deployments(self.namespace)).filter(isKnown),
      values,
    ).unmatched;
    if (unmatched !== undefined)
      throw new ProblemError({
        code: "not-found",
        message: formatUnmatched(self, unmatched),
        next: "muster volume ls lists the volumes; -n selects the namespace",
      });
    if (values["repository"] === undefined) return;
    await note(`checking the repository ${values["repository"]}`);
    const access = { self, values, files: mainContainer(spec.template).files };
    const isNew = await withRepository(client, access, { signal }, (repository) =>
      repository.open({ mayCreate: true }),
    ).catch((error: unknown) => {
      if (signal.aborted) throw error;
      throw new CommandFailure({
        code: "failed",
        message: errorMessage(error),
        next: "nothing was changed; correct the parameters, and run the command again",
      });
    });
    if (isNew)
      await note(
        "created a new, empty repository; keep its password outside the fleet, because no backup can be read without it",
      );
  },
  // Only an operator can mount a snapshot, and can keep editors out of the containers that have the keys.
  manifest: (_context, container) => ({ ...container, api: "fleet", update: { order: "stop-first" } }),
  async hint({ self, values }, client) {
    const listed = (await client.deployments(self.namespace).catch(ignoreRefusal)) ?? [];
    const warnings = [
      ...(values["repository"] === undefined
        ? ["without repository=, backups are snapshots, and are lost with their machine"]
        : []),
      ...omissionProblemsOf(self, listed.filter(isKnown), values).map(
        ({ message, next }) => `${message}; ${next}`,
      ),
    ];
    return [
      `data without a backup gets one now; muster volume ls -n ${self.namespace} shows the results`,
      ...warnings.map((warning) => `warning: ${sanitize(warning)}`),
    ].join("\n");
  },
  async leftovers(self, client) {
    const { length } = await snapshotsOfAddOn(client, self);
    return length === 0
      ? undefined
      : `the add-on's snapshots are kept; muster volume ls --snapshots -n ${self.namespace} lists them`;
  },
  run: (running) => runBackups(running, argumentsOf(running.values)),
};

/** Returns the parameters that differ from their defaults. A secret or a key is shown as a file to name. */
function argumentsOf(values: Values): readonly string[] {
  return backup.parameters.flatMap(({ name, secret, default: usual }) => {
    const value = values[name];
    if (value === undefined || value === usual) return [];
    return `${name}=${secret || ["ca", "host-key"].includes(name) ? "@FILE" : value}`;
  });
}
