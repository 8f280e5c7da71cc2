/* Shows the explanation that `chronos why` prints: a headline, the details and a suggested command. */
import { withoutColours } from './ansi';
import type { ExplainResponse } from './types';
import { Command } from './ui';
import { plain, withLocalTimes } from './words';

export function Explanation({ of, isBad }: { of: ExplainResponse; isBad: boolean }) {
  const style = isBad ? 'why bad' : 'why';
  // Behind a load balancer during an upgrade, the response may come from a node that sends only the one-line text.
  if (!of.headline) return <p class={style}>{plain(of.text)}</p>;
  return (
    <section class={style} aria-label="Explanation">
      <p>
        <strong>{plain(withLocalTimes(of.headline))}</strong>
      </p>
      {of.details.length > 0 && (
        <ul>
          {of.details.map((detail) => (
            <li key={detail}>{plain(detail.startsWith('Last line of output') ? withoutColours(detail) : withLocalTimes(detail))}</li>
          ))}
        </ul>
      )}
      {of.command && (
        <p>
          {plain(of.command_purpose)}: <Command text={of.command} />
        </p>
      )}
    </section>
  );
}
