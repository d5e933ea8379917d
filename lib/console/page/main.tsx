/** The browser entry point of the console page. */
import { render } from 'preact';
import { App } from './app.js';
import { escapeRenderedText } from './escape-text.js';

escapeRenderedText();
const container = document.getElementById('console');
if (container) render(<App />, container);
