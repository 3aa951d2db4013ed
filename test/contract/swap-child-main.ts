/** `internal-swap` with faults. `kill=N` dies, and `fail=N` throws, at point N: before or after an exchange. */
import { swapMain } from "../../src/adapters/volumes/restore/swap-child.ts";

let point = 0;
function injectFault(): void {
  point++;
  if (process.argv.includes(`kill=${point}`)) process.kill(process.pid, "SIGKILL");
  if (process.argv.includes(`fail=${point}`)) throw new Error("EXDEV");
}

process.exit(
  await swapMain((exchange) => {
    injectFault();
    exchange();
    injectFault();
  }),
);
