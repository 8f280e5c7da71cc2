/* Shows the node's explanation of a job or schedule: the main fact, the suggested actions, and the details. */
import type { ComponentChildren } from 'preact';
import { objectLink, Related, Suggestions } from './suggestions';
import type { ExplainResponse, Severity } from '../api/types';
import { Message } from '../ui/message';

export const severityStyle = (severity: Severity): string =>
  severity === 'SEVERITY_CRITICAL' ? 'bad' : severity === 'SEVERITY_WARNING' ? 'warn' : '';

interface Props {
  of: ExplainResponse;
  lead?: ComponentChildren; // replaces the headline, which then joins the details
  children?: ComponentChildren; // shown before the actions
  isFolded?: boolean; // true if the details are shown only on request
  reload: () => void;
}

export function Explanation({ of, lead, children, isFolded = false, reload }: Props) {
  const lines = lead ? [of.headline, ...of.details] : of.details;
  const details = (
    <>
      {lines.length > 0 && (
        <ul>
          {lines.map((line) => (
            <li key={line}>
              <Message text={line} />
            </li>
          ))}
        </ul>
      )}
      <Related objects={of.related} />
    </>
  );
  return (
    <section class={`why ${severityStyle(of.severity)}`} aria-label="Explanation">
      <p>
        <strong>{lead ?? <Message text={of.headline} />}</strong>
      </p>
      {children}
      {!isFolded && details}
      <Suggestions actions={of.actions} here={of.subject && objectLink(of.subject)} reload={reload} />
      {isFolded && (
        <details>
          <summary>Details</summary>
          {details}
        </details>
      )}
    </section>
  );
}
