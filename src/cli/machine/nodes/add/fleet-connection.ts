/** The connection of `node add` to the fleet, which can revoke an invite even after Ctrl-C. */
import { AgentUnreachable, CommandFailure } from "../../../../client/failures.ts";
import type { MusterClient } from "../../../../client/muster-client.ts";
import { refuseOutdatedFleet } from "../../../../client/queries/outdated-fleet.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { remoteFor } from "../../../remote/remote.ts";
import { connect, type AgentFlags } from "../../../root.ts";
import { isLinux } from "../../../linux-commands.ts";
import type { CliContext, Remote } from "../../../terminal/console.ts";
import { SeveralFailures } from "../../../terminal/failure.ts";

type Flags = AgentFlags & { readonly json?: true };
type Invite = Awaited<ReturnType<MusterClient["invite"]>>;

const inviteTtlMs = 600_000;
const revokeTimeoutMs = 60_000;

export class FleetConnection {
  readonly client: MusterClient;
  readonly #flags: Flags;
  readonly #context: CliContext;
  readonly #remote: Remote | undefined;

  /** Without `remote`, the first request opens a new connection to the agent that `flags` select. */
  constructor(flags: Flags, context: CliContext, remote = remoteFor(["node", "add"], flags, context).remote) {
    this.#flags = flags;
    this.#context = context;
    this.#remote = remote;
    this.client = remote?.client ?? connect(flags, context);
  }

  /** Rejects unless an agent responds, lets the user create invites, and can share a fleet with this release. */
  async checkAccess(): Promise<void> {
    const { caller, role } = await this.client.self().catch((error: unknown) => {
      if (!(error instanceof AgentUnreachable) || !error.isAbsent) throw error;
      throw new AgentUnreachable({
        ...error.problem,
        next: `select your fleet with --host or --context${isLinux(this.#context) ? ", or start this machine's agent" : ""}; if you have no fleet yet, add --new-fleet`,
      });
    });
    if (role !== "operator")
      throw new CommandFailure({
        code: "forbidden",
        message: `adding a machine needs the operator role, but ${caller} has the ${role} role; nothing was changed`,
        next: "ask an operator to add the machine",
      });
    await refuseOutdatedFleet(this.client);
  }

  /**
   * Creates a single-use invite for `use`, and revokes it after any failure. The ID is known in advance, so
   * the revocation works even if the response is lost, or if the agent handles the request late.
   */
  async withInvite<T>(id: string, use: (invite: Invite) => Promise<T>): Promise<T> {
    try {
      return await use(await this.client.invite(inviteTtlMs, true, id));
    } catch (error) {
      await this.#revokeInvite(id).catch((cause: unknown) => {
        const message = `the invite could not be revoked, and expires within ${inviteTtlMs / 60_000} minutes: ${errorMessage(cause)}`;
        const next = `revoke it with muster invite rm ${id}`;
        throw new SeveralFailures([error, new CommandFailure({ code: "failed", message, next })]);
      });
      throw error;
    }
  }

  async #revokeInvite(id: string): Promise<void> {
    try {
      await this.client.revokeInvite(id);
    } catch {
      // Ctrl-C cancels all requests of the client, and kills its ssh.
      const console = { ...this.#context.console, interrupted: AbortSignal.timeout(revokeTimeoutMs) };
      const second = new FleetConnection(this.#flags, { ...this.#context, console });
      await second.client.revokeInvite(id).finally(() => second.close());
    }
  }

  async close(): Promise<void> {
    await this.#remote?.close();
  }
}
