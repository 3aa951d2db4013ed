/** The parent command of `muster node ...`. */
import type { Program } from "../../root.ts";

export const nodeCommand = (program: Program) => program.command("node").helpCommand(false);

export type NodeCommand = ReturnType<typeof nodeCommand>;
