/** The directory of the per-user sockets. The agent creates them there, and the CLI looks for them there. */
import { join } from "node:path";

export const usersDirectoryDefault = "/run/muster/people";

/** The directory value that disables per-user sockets. */
export const noUsersDirectory = "off";

/**
 * The name of the agent's own entry in the socket directory. The entry remains after the agent exits, so the
 * CLI can tell that this machine uses per-user sockets.
 */
export const privateName = ".agent";

export const socketEnding = ".sock";

export function userSocket(directory: string, name: string): string {
  return join(directory, `${name}${socketEnding}`);
}
