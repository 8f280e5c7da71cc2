// Lets a worker abort the signal of an attempt only for the code inside its stages.
//
// A handler usually takes the signal from its context once, and uses it both inside and outside its stages. The members of that
// object therefore depend on the caller. Only the signal of a handler that has called a stage is changed.
import { setMaxListeners } from 'node:events';

/** Returns the controller of a second signal, which replaces the state and the listeners of `signal` wherever `isInStage` is true. */
export function divideSignal(signal: AbortSignal, isInStage: () => boolean): AbortController {
  const controller = new AbortController();
  const inner = controller.signal;
  setMaxListeners(0, inner); // The application can raise only the limit of the signal that it has.

  class Divided extends AbortSignal {
    override get aborted(): boolean {
      return isInStage() ? inner.aborted : super.aborted;
    }

    override get reason(): unknown {
      return (isInStage() ? inner.reason : super.reason) as unknown;
    }

    override throwIfAborted(): void {
      if (this.aborted) throw this.reason;
    }

    override addEventListener(...args: Parameters<AbortSignal['addEventListener']>): void {
      if (isInStage()) inner.addEventListener(...args);
      else super.addEventListener(...args);
    }

    // A library can remove its listener in another asynchronous context.
    override removeEventListener(...args: Parameters<AbortSignal['removeEventListener']>): void {
      inner.removeEventListener(...args);
      super.removeEventListener(...args);
    }
  }

  // The signal keeps its class, because some libraries check the name of its constructor.
  Object.defineProperties(signal, { ...Object.getOwnPropertyDescriptors(Divided.prototype), constructor: { value: AbortSignal } } as PropertyDescriptorMap);
  return controller;
}
