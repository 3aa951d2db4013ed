/** Generates the systemd unit file that runs an agent. */
import { agentEnvironment } from "../agent/environment.ts";

export interface UnitOptions {
  /** The command that starts Muster, without arguments. */
  readonly command: readonly string[];
  readonly dataDirectory: string;
  /** Extra arguments for `muster up`. */
  readonly flags: readonly string[];
  /** The file with the proxy variables, if any. */
  readonly proxyFile?: string | undefined;
}

export const unitPathDefault = "/etc/systemd/system/muster.service";

/** The first line of every unit that `muster install` writes. A unit without this line is never modified. */
export const unitMark = "# Written by muster install; muster uninstall removes it.";

/**
 * Returns the unit file. Reasons for its settings:
 *
 * - `KillMode=process` and `Delegate`: container monitors start in the unit's cgroup and must outlive the
 *   agent. They and the containers then run in scopes; see helper-scope.ts and cgroup-parent.ts.
 * - `ConditionFileIsExecutable`: if the binary is removed, the unit is skipped instead of failing every
 *   second.
 * - `Restart=on-failure`: an agent that leaves its fleet exits with 0 and must not be restarted.
 * - No option that gives the agent its own mount namespace (ProtectSystem, PrivateTmp, ProtectKernel...): its
 *   mounts would vanish with the agent, and the next agent could not adopt the containers that use them.
 * - No filter or flag that containers would inherit (NoNewPrivileges, SystemCallFilter, RestrictSUIDSGID...):
 *   only a container's spec determines its privileges.
 * - `UnsetEnvironment`: Bun loads code and settings from these variables, which a root service must not do.
 */
export function systemdUnit(options: UnitOptions): string {
  const start = [...options.command, "up", "--data-dir", options.dataDirectory, ...options.flags];
  const files = [options.proxyFile ?? [], "/etc/muster/muster.env"].flat();
  return `[Unit]
Description=Muster agent
ConditionFileIsExecutable=${options.command[0]?.replaceAll("%", "%%")}
Wants=network-online.target
After=network-online.target time-sync.target
StartLimitIntervalSec=0

[Service]
Type=exec
ExecStart=${start.map(quoted).join(" ")}
${files.map((path) => `EnvironmentFile=-${path.replaceAll("%", "%%")}`).join("\n")}
UnsetEnvironment=BUN_OPTIONS BUN_INSPECT BUN_BE_BUN BUN_CONFIG NODE_OPTIONS NODE_EXTRA_CA_CERTS LD_PRELOAD LD_LIBRARY_PATH
Environment=DO_NOT_TRACK=1
${Object.entries(agentEnvironment)
  .map(([name, value]) => `Environment=${name}=${value}\n`)
  .join("")}KillMode=process
TimeoutStopSec=20
Restart=on-failure
RestartSec=1
Delegate=yes
TasksMax=infinity
LimitNPROC=infinity
LimitNOFILE=524288
OOMScoreAdjust=-500
KeyringMode=private
ConfigurationDirectory=muster
ConfigurationDirectoryMode=0700

[Install]
WantedBy=multi-user.target
`;
}

/**
 * Returns the arguments after `up` in a unit of `systemdUnit`. Returns undefined if an edit has added syntax
 * that `quoted` never writes, such as a variable.
 */
export function upArgumentsOf(unit: string): readonly string[] | undefined {
  const line = [...unit.replaceAll("\\\n", " ").matchAll(/^ExecStart=(.*)$/gm)].at(-1)?.[1] ?? "";
  const word = /(?<=^|\s)(?:"(?:[^"\\%$]|\\["\\]|%%|\$\$)*"|(?:[^\s"'\\%$]|%%|\$\$)+)(?=\s|$)/g;
  if (line.replace(word, "").trim() !== "") return undefined;
  const words = (line.match(word) ?? []).map((text) =>
    text.replace(/^"(.*)"$/, "$1").replace(/\\["\\]|%%|\$\$/g, (pair) => pair.slice(1)),
  );
  return words.includes("up") ? words.slice(words.indexOf("up") + 1) : undefined;
}

/**
 * Returns a drop-in for docker.service. Docker sets the forward policy to DROP if it finds forwarding disabled, so
 * published ports would depend on which service starts first. `Before=docker.service` in the agent's unit would form
 * a cycle with a user's `After=docker.service`, and systemd would then skip one of the two at boot.
 */
export function dockerDropIn(service: string, command: readonly string[]): string {
  return `# Enables IP forwarding for Muster's published ports before Docker starts.
[Service]
ExecStartPre=-/bin/sh -c '! systemctl --quiet is-enabled "$$0" || exec "$$@"' ${[service, ...command, "internal-forward"].map(quoted).join(" ")}
`;
}

/**
 * Quotes one argument according to systemd.service(5) and systemd.syntax(7), so that nothing in it is
 * expanded.
 */
export function quoted(word: string): string {
  const text = word
    .replaceAll("\\", "\\\\")
    .replaceAll('"', '\\"')
    .replaceAll("%", "%%")
    .replaceAll("$", "$$$$");
  return /^[\w@%+=:,./$[\]-]+$/.test(text) ? text : `"${text}"`;
}
