/** Where the sockets of people are: the agent makes them there, and the command line looks there. */
import { join } from "node:path";

export const peopleDirectoryDefault = "/run/muster/people";

/** In place of a directory: the agent serves no people. */
export const noPeopleDirectory = "off";

/** In the directory, and the agent's own. It stays when the agent ends. */
export const privateName = ".agent";

export const socketEnding = ".sock";

export function personSocket(directory: string, name: string): string {
  return join(directory, `${name}${socketEnding}`);
}
