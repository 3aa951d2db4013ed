/** The check that Docker keeps containers running while it restarts. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import * as v from "valibot";
import { ok, warning, type Finding } from "./finding.ts";

const check = "docker-live-restore";
const timeoutMs = 10_000;
const advice = 'set "live-restore": true in /etc/docker/daemon.json, and run: systemctl reload docker';

/** Queries Docker, and warns, only if the node has used Docker. On other nodes, reads Docker's settings file. */
export async function dockerFindings(
  { dockerSocket, dataDirectory }: { readonly dockerSocket: string; readonly dataDirectory: string },
  settingsPath = "/etc/docker/daemon.json",
): Promise<readonly Finding[]> {
  if (!existsSync(dockerSocket)) return [];
  if (!existsSync(join(dataDirectory, "runtimes", "docker"))) {
    const settings: unknown = await Bun.file(settingsPath)
      .json()
      .catch(() => undefined);
    const isSet = v.is(v.object({ "live-restore": v.literal(true) }), settings);
    return [ok(check, isSet ? "enabled" : `not set; before you use runtime: docker, ${advice}`)];
  }
  const info: unknown = await fetch("http://localhost/info", {
    unix: dockerSocket,
    signal: AbortSignal.timeout(timeoutMs),
  })
    .then((response) => response.json())
    .catch(() => undefined);
  if (!v.is(v.object({ LiveRestoreEnabled: v.boolean() }), info))
    return [warning(check, `Docker does not respond at ${dockerSocket}`, "start Docker")];
  return [
    info.LiveRestoreEnabled
      ? ok(check, "enabled")
      : warning(check, "disabled, so a restart of Docker stops the replicas in it", advice),
  ];
}
