import { copyToClipboard } from './toast.tsx';
import { escapeInvisible } from './display.tsx';

/** Shows a command line with a Copy button. Pass names through shellQuote. */
export const CopyableCommand = ({ text }: { text: string }) => (
  <span class="command"><code>{escapeInvisible(text)}</code><button type="button" onClick={() => void copyToClipboard(text)}>Copy</button></span>
);
