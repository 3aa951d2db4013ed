/**
 * Converts a container spec to the request for the process runtime's launcher (launch.ts), or to an error
 * message for the user.
 */
import type { ExecRequest } from "../../../model/container/exec.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { ContainerSpec } from "../../../ports/container-runtime.ts";
import { resolveImageUser } from "../monitored/process-config/image-user.ts";
import {
  capabilityNumber,
  grantCapabilities,
  ownCapabilities,
} from "../monitored/process-config/capabilities.ts";
import { defaultPath, execEnvironment, withDefaults } from "../monitored/process-config/environment.ts";
import { rlimitsOf } from "../monitored/process-config/ulimits.ts";
import type { LaunchRequest } from "./launch-request.ts";
import { findProgram, directoryProblem } from "./program-path.ts";

export type LaunchPlan =
  { readonly ok: true; readonly request: LaunchRequest } | { readonly ok: false; readonly detail: string };

export function launchRequestOf(
  spec: ContainerSpec,
  { gate, pidsMax }: { readonly gate: string; readonly pidsMax: number },
): LaunchPlan {
  const [program] = spec.args;
  if (program === undefined) return { ok: false, detail: "no command is given" };
  const workingDirectory = spec.workingDirectory === "" ? "/" : spec.workingDirectory;
  const user = userOf(spec.user);
  if (!user.ok) return user;
  const env = withDefaults(spec.env, [defaultPath, `HOSTNAME=${spec.hostname}`, `HOME=${user.home}`]);
  const why = directoryProblem(workingDirectory);
  if (why !== undefined) return { ok: false, detail: why };
  const found = findProgram(program, env, workingDirectory);
  if (!found.ok) return found;
  const granted = grantCapabilities(spec.capabilities, ownCapabilities());
  if (!granted.ok) return granted;
  const ulimits = rlimitsOf(spec.ulimits, ownCapabilities());
  if (!ulimits.ok) return ulimits;
  return {
    ok: true,
    request: {
      gate,
      path: found.path,
      args: [...spec.args],
      env,
      workingDirectory,
      ...user.ids,
      capabilities: granted.names.map(capabilityNumber),
      noNewPrivileges: spec.allowNewPrivileges !== true,
      ...omitUndefined({ networkNamespace: spec.networkNamespace }),
      rlimits: ulimits.limits.map(({ number, soft, hard }) => [number, `${soft}`, `${hard}`]),
      limits: {
        cpuMillis: spec.cpuMillis,
        memoryBytes: spec.memoryBytes,
        pids: (spec.pids ?? 0) || pidsMax,
      },
      groupFiles: [],
      hasOwnSession: true,
    },
  };
}

export function execRequestOf(base: LaunchRequest, request: ExecRequest): LaunchPlan {
  const [program] = request.args;
  if (program === undefined) return { ok: false, detail: "no command is given" };
  const env = execEnvironment(base.env, request);
  const workingDirectory = request.workingDirectory ?? base.workingDirectory;
  const found = findProgram(program, env, workingDirectory);
  const user = request.user === undefined ? undefined : userOf(request.user);
  if (user?.ok === false) return user;
  const { gate: _gate, ...rest } = base;
  return {
    ok: true,
    request: {
      ...rest,
      ...(user === undefined ? {} : user.ids),
      // Let the launcher report a missing program, with a shell's exit code.
      path: found.ok ? found.path : program.includes("/") ? program : "",
      args: [...request.args],
      env,
      workingDirectory,
      hasOwnSession: request.terminal === undefined,
    },
  };
}

type ResolvedUser =
  | {
      readonly ok: true;
      readonly ids: Pick<LaunchRequest, "uid" | "gid" | "additionalGids">;
      readonly home: string;
    }
  | { readonly ok: false; readonly detail: string };

/** Resolves a user in the host's passwd and group files. */
function userOf(name: string): ResolvedUser {
  const result = resolveImageUser("/", name, "on this machine");
  if (!result.ok) return result;
  const { uid, gid, additionalGids } = result.user;
  return { ok: true, ids: { uid, gid, additionalGids: [...additionalGids] }, home: result.home };
}
